package main

// The output of topic consume.

import (
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
)

// needsDecoding reports whether a page must be read again with decoded values. A terminal gets them without
// --decode, but asks only once it meets a schema ID, because a node of release 0.3.0 rejects the request.
func (r *consumer) needsDecoding(page client.Polled) bool {
	return r.detect && !r.decode && slices.ContainsFunc(page.Records, func(record client.Record) bool {
		headers := make([]plugins.Header, len(record.Headers))
		for i, h := range record.Headers {
			headers[i] = plugins.Header(h)
		}
		_, framed := field.SchemaID(record.Value, headers)
		return framed
	})
}

// print writes the records of a page that are below end, and returns the offset at which to continue.
func (r *consumer) print(page client.Polled, end int64) (next int64, _ error) {
	next = min(page.Next, end)
	for i, record := range page.Records {
		if record.Offset >= end || r.printed == r.count {
			next = min(record.Offset, end)
			break
		}
		var decoded *client.Decoded
		if i < len(page.Decoded) {
			decoded = page.Decoded[i]
		}
		if decoded != nil && decoded.Error != "" {
			r.note(&r.undecoded, page.Partition, client.Unexamined{Records: 1, Offset: record.Offset, Cause: decoded.Error})
			decoded = nil
		}
		fmt.Fprintln(r.out, r.line(page.Partition, record, decoded))
		r.printed++
	}
	r.inapplicable += page.Unexamined.Inapplicable
	if page.Unexamined.Offset < next { // otherwise all of them are read again, or not needed
		r.note(&r.unexamined, page.Partition, page.Unexamined)
	}
	return next, r.out.Flush()
}

func (r *consumer) line(partition int32, record client.Record, decoded *client.Decoded) string {
	text := func(b []byte) string {
		if r.terminal {
			return human.Escape(string(b))
		}
		return string(b)
	}
	if r.json {
		line := encodeRecord(partition, record)
		if decoded != nil {
			line = fmt.Sprintf(`%s,"decoded":%s}`, line[:len(line)-1], decoded.JSON)
		}
		return line
	}
	if decoded != nil {
		record.Value = []byte(decoded.JSON)
	}
	if r.separator != "" {
		return text(record.Key) + r.separator + text(record.Value)
	}
	return text(record.Value)
}

// note counts records that could not be decoded, and reports the first at once.
func (r *consumer) note(total *int64, partition int32, more client.Unexamined) {
	if *total == 0 && more.Records > 0 {
		human.Fprintf(r.warn, "%s/%d: offset %d was not decoded: %s\n", r.topic.Name, partition, more.Offset, more.Cause)
	}
	*total += more.Records
}

func (r *consumer) printTotals() {
	if r.undecoded > 1 {
		human.Fprintf(r.warn, "%s were printed without decoding\n", human.Count(r.undecoded, "record"))
	}
	if r.inapplicable > 0 {
		human.Fprintf(r.warn, "--where skipped %s in which a field is missing or has another type\n",
			human.Count(r.inapplicable, "record"))
	}
	if r.unexamined > 0 {
		human.Fprintf(r.warn, "--where skipped %s that it could not examine\n", human.Count(r.unexamined, "record"))
	}
}

// encodeRecord returns a record's JSON with an additional partition field.
func encodeRecord(partition int32, r client.Record) string {
	raw, _ := r.MarshalJSON() // every record can be encoded
	return fmt.Sprintf(`{"partition":%d,%s`, partition, raw[1:])
}
