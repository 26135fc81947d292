package admin

import (
	"cmp"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// object is a JSON object of the OpenAPI document.
type object = map[string]any

// getOpenAPI serves an OpenAPI document derived from the route table.
func (s *Server) getOpenAPI(w http.ResponseWriter, _ *http.Request) error {
	schemas, paths := object{}, map[string]object{}
	for _, rt := range s.routes() {
		method, path, _ := rt.split()
		path = strings.NewReplacer("{$}", "", "...}", "}").Replace(path)
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = describeRoute(rt, schemas)
	}
	return writeJSON(w, http.StatusOK, object{
		"openapi": "3.0.3",
		"info": object{
			"title": "Strandline admin API", "version": "1",
			"description": "If the node has admin.token_file or admin.oauth, each operation requires the scope in x-scope. " +
				"The admin scope includes data, and data includes read.",
		},
		"paths":      paths,
		"components": object{"schemas": schemas, "securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}}},
	})
}

func describeRoute(rt route, schemas object) object {
	in, out := schemaWriter{schemas, true}, schemaWriter{schemas, false}
	results := map[string]object{"default": {
		"description": "Problem details (RFC 9457)",
		"content":     object{problemType: object{"schema": out.schema(reflect.TypeFor[client.Problem]())}},
	}}
	for status, body := range rt.responses {
		result := object{"description": http.StatusText(status)}
		if body != nil {
			result["content"] = out.content(body)
		}
		results[strconv.Itoa(status)] = result
	}
	op := object{"operationId": rt.operation(), "summary": rt.summary, "x-scope": rt.scope.String(), "parameters": parameters(rt), "responses": results}
	if rt.scope != scopePublic {
		op["security"] = []object{{"token": []string{}}}
	}
	if body, required := rt.requestBody(); body != nil {
		op["requestBody"] = object{"required": required, "content": in.content(body)}
	}
	return op
}

func parameters(rt route) []object {
	_, path, query := rt.split()
	out := []object{}
	for part := range strings.SplitSeq(path, "/") {
		if name := strings.Trim(part, "{.$}"); strings.HasPrefix(part, "{") && name != "" {
			schema := object{"type": "string"}
			if name == "partition" {
				schema = object{"type": "integer", "format": "int32"}
			}
			out = append(out, object{"name": name, "in": "path", "required": true, "schema": schema})
			if slices.Contains(freeNames(), name) {
				const description = "Replaces the name in the path if that is a hyphen."
				out = append(out, object{"name": name, "in": "query", "description": description, "schema": schema})
			}
		}
	}
	for part := range strings.SplitSeq(query, "&") {
		if name, kind, _ := strings.Cut(part, "="); name != "" {
			schema := object{"type": cmp.Or(kind, "string")}
			if kind == "array" {
				schema["items"] = object{"type": "string"}
			}
			out = append(out, object{"name": name, "in": "query", "schema": schema})
		}
	}
	return out
}

// The JSON form of client.Record, which has its own encoder.
type (
	record struct {
		Offset    int64           `json:"offset"`
		Timestamp *client.Instant `json:"timestamp"`
		keyValue
		Headers []keyValue `json:"headers"`
	}
	keyValue struct {
		Key         *string `json:"key,omitempty"`
		KeyBase64   []byte  `json:"key_base64,omitempty"`
		Value       *string `json:"value,omitempty"`
		ValueBase64 []byte  `json:"value_base64,omitempty"`
	}
)

// schemaWriter derives schemas from Go types. Requests and responses have separate schemas: a
// request may omit fields but not add any, while responses may gain fields in later releases.
type schemaWriter struct {
	named object // the document's components.schemas
	input bool
}

func (w schemaWriter) content(body any) object {
	if media, ok := body.(mediaType); ok {
		return object{string(media): object{"schema": object{"type": "string", "format": "binary"}}}
	}
	return object{"application/json": object{"schema": w.schema(reflect.TypeOf(body))}}
}

func (w schemaWriter) schema(t reflect.Type) object {
	integer, timestamp := object{"type": "integer", "format": "int64"}, object{"type": "string", "format": "date-time"}
	switch reflect.Zero(t).Interface().(type) {
	case time.Time:
		return timestamp
	case []byte:
		return object{"type": "string", "format": "byte"}
	case client.Record:
		return w.schema(reflect.TypeFor[record]())
	case client.Position:
		return object{"oneOf": []object{integer, {"type": "string", "enum": []string{"latest"}}}}
	case client.Instant:
		if integer["description"] = "Unix time in milliseconds"; w.input {
			return object{"oneOf": []object{integer, timestamp}}
		}
	}
	switch t.Kind() {
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.String:
		return object{"type": "string"}
	case reflect.Float32, reflect.Float64:
		return object{"type": "number", "format": "double"}
	case reflect.Int8, reflect.Int16, reflect.Int32:
		return object{"type": "integer", "format": "int32"}
	case reflect.Int, reflect.Int64, reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return integer
	case reflect.Slice, reflect.Array:
		return object{"type": "array", "items": w.schema(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": w.schema(t.Elem())}
	case reflect.Pointer:
		schema := w.schema(t.Elem())
		if schema["$ref"] != nil {
			schema = object{"allOf": []object{schema}}
		}
		schema["nullable"] = true
		return schema
	case reflect.Struct:
		return w.reference(t)
	default:
		return object{}
	}
}

// reference adds a named struct type to the components and refers to it.
func (w schemaWriter) reference(t reflect.Type) object {
	if t.Name() == "" {
		return w.structSchema(t)
	}
	name := strings.ToUpper(t.Name()[:1]) + t.Name()[1:]
	if w.input {
		name += "Input"
	}
	if w.named[name] == nil {
		schema := object{}
		w.named[name] = schema // before its fields, which may refer to t
		maps.Copy(schema, w.structSchema(t))
	}
	return object{"$ref": "#/components/schemas/" + name}
}

func (w schemaWriter) structSchema(t reflect.Type) object {
	properties, required := object{}, []string{}
	for _, f := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous || !f.IsExported() || name == "-" {
			continue
		}
		name = cmp.Or(name, f.Name)
		properties[name] = w.schema(f.Type)
		if !strings.Contains(options, "omit") {
			required = append(required, name)
		}
	}
	if w.input && (t == reflect.TypeFor[record]() || t == reflect.TypeFor[keyValue]()) {
		properties["value"] = object{"nullable": true, "description": "A string is stored as UTF-8, and any other value except null as its JSON text."}
	}
	schema := object{"type": "object", "properties": properties}
	if w.input {
		schema["additionalProperties"] = false
	} else if len(required) > 0 {
		schema["required"] = required
	}
	return schema
}
