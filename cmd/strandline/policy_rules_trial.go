package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/plugins/rules"
)

// testRules prints how a rule file decides the author's records.
func testRules(c *cobra.Command, f *trialFlags, file ruleFlags) error {
	_, set, err := file.read()
	if err != nil {
		return err
	}
	if f.records == "" || set.NeedsDataSet() != (f.dataSet != "") {
		return usageError{errors.New("--rules requires --records, and --dataset exactly if a rule reads a data set")}
	}
	schemas, format, err := readSchemas(f.schemas, field.Format(f.format))
	if err != nil {
		return usageError{err}
	}
	if err := set.CheckSchemas(slices.Collect(maps.Values(schemas))); err != nil {
		return usageError{fmt.Errorf("%s: %w", file.file, err)}
	}
	grant, err := f.grant(c)
	if err == nil {
		_, err = grant.Settle(plugins.Manifest{Capabilities: set.Capabilities()})
	}
	if err != nil {
		return err
	}
	in := rules.Inputs{Decoder: field.NewDecoder(format, schemas.find)}
	if f.dataSet != "" {
		if in.DataSet, err = f.readDataSet(c, set.NeedsValues()); err != nil {
			return fmt.Errorf("--dataset %s: %w", f.dataSet, err)
		}
	}
	sample := author.Sample{Now: time.Now().UnixMilli(), Uncompacted: f.uncompacted}
	if sample.Records, err = f.readRecords(c.InOrStdin(), sample.Now); err != nil {
		return fmt.Errorf("read --records %s: %w", f.records, err)
	}
	stage := set.Begin(c.Context(), in)
	stage.CheckPaths()
	out, err := author.EvaluateRules(stage, sample)
	if err != nil {
		return err
	}
	return printRulesOutcome(c, out, stage.RuleReport(), in.Decoder)
}

func printRulesOutcome(c *cobra.Command, out author.RulesOutcome, r *plugins.RuleReport, decoder *field.Decoder) error {
	w := c.OutOrStdout()
	fmt.Fprintln(w, countsText(client.CompactionCounts{
		Kept: out.Kept, Superseded: out.Superseded, Keyless: out.Keyless,
		PolicyDropped: out.Dropped, PolicyReplaced: out.Replaced,
	}))
	printChanges(w, out.Changes, decoder)
	var totals ruleTotals
	totals.add("the sample", r)
	return totals.print(w)
}

// schemaFiles holds schemas by ID. The one under "" serves all other IDs.
type schemaFiles map[string]*field.Schema

func (s schemaFiles) find(id field.ID) (*field.Schema, error) {
	if schema := cmp.Or(s[id.String()], s[""]); schema != nil {
		return schema, nil
	}
	return nil, fmt.Errorf("no --schema has the ID %s", id)
}

// readSchemas compiles the values of --schema. Unless a format is given, the files' names select it.
func readSchemas(flags []string, format field.Format) (schemaFiles, field.Format, error) {
	schemas := schemaFiles{}
	for _, flag := range flags {
		id, names, hasID := strings.Cut(flag, "=")
		if !hasID {
			id, names = "", flag
		}
		var files []field.File
		for name := range strings.SplitSeq(names, ",") {
			text, err := readText(name, field.MaxSchemaBytes)
			if err != nil {
				return nil, "", fmt.Errorf("read --schema: %w", err)
			}
			files = append(files, field.File{Name: filepath.ToSlash(name), Text: text})
		}
		if format == "" && strings.EqualFold(filepath.Ext(files[0].Name), ".proto") {
			format = field.Protobuf
		}
		format = cmp.Or(format, field.Avro)
		schema, err := field.Compile(format, files[0], files[1:])
		if err == nil && schemas[id] != nil {
			err = errors.New("another schema has the same ID; write --schema ID=FILE for each")
		}
		if err != nil {
			return nil, "", fmt.Errorf("--schema %s: %w", flag, err)
		}
		schemas[id] = schema
	}
	if format = cmp.Or(format, field.JSON); format != field.JSON && len(schemas) == 0 {
		return nil, "", fmt.Errorf("--value-format %s requires --schema", format)
	}
	return schemas, format, nil
}
