// Uses ABI 1.3. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It panics at the key "panic", and edits
// the fields of the key "fields" as main.go does.
#include "tlp.h"

static int32_t configure(tlp_settings *s) { return 0; }

static void edit_fields(const tlp_batch *b, const tlp_record *r, const tlp_verdicts *out, uint32_t i) {
	tlp_field list = tlp_field_of(b, r, 0);
	for (uint32_t n = 0; n < list.count; n++) tlp_set_field(out, i, 4 + n, tlp_element(b, list, n), 4);
	tlp_bytes key, value;
	if (tlp_field_key(tlp_field_of(b, r, 1), &key) && tlp_lookup(key, &value))
		tlp_set_field(out, i, 2, (tlp_field){TLP_FIELD_STRING, .bytes = value}, 4);
	else
		tlp_redact_field(out, i, 2, 4);
	tlp_remove_field(out, i, 3, 4);
}

static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	static uint8_t buffer[1024];
	for (uint32_t i = 0; i < b->count; i++) {
		const tlp_record *r = tlp_record_at(b, i);
		tlp_count(0, 1);
		if (tlp_has_prefix(tlp_key(b, r), (tlp_bytes){(const uint8_t *)"panic", 5}))
			tlp_panic("this message is much longer than the output buffer of a small batch");
		if (tlp_has_prefix(tlp_key(b, r), (tlp_bytes){(const uint8_t *)"fields", 6})) edit_fields(b, r, out, i);
		static int64_t counted; // the keys "count" and "twice" are mishandled
		if (tlp_has_prefix(tlp_key(b, r), (tlp_bytes){(const uint8_t *)"twice", 5})) {
			if (tlp_field_of(b, r, 3).kind) tlp_remove_field(out, i, 3, 4);
			else tlp_drop(out, i, 1);
		}
		if (tlp_has_prefix(tlp_key(b, r), (tlp_bytes){(const uint8_t *)"count", 5}) && !tlp_field_of(b, r, 2).kind)
			tlp_set_field(out, i, 2, (tlp_field){TLP_FIELD_INT, .integer = ++counted}, 4);
		if (tlp_newer(b, r) >= 2) {
			tlp_drop(out, i, 1);
			continue;
		}
		if (b->flags & TLP_UNCOMPACTED) {
			tlp_header_list kept = {buffer, sizeof buffer, 0};
			for (tlp_header h = {0}; tlp_next_header(b, r, &h);)
				if (h.key.len != 1) tlp_add_header(&kept, h.key, h.value);
			tlp_replace_headers(out, i, kept, 2);
		}
		if (!(r->attributes & TLP_TOMBSTONE) && tlp_in_dataset(tlp_key(b, r)))
			tlp_replace_value(out, i, (tlp_bytes){(const uint8_t *)"gone", 4}, 3);
	}
	return 0;
}

TLP_CONFIGURE(configure)
TLP_COMPACTION(compact)
