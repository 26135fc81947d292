// Uses ABI 1.2. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It panics at the key "panic".
#include "tlp.h"

static int32_t configure(tlp_settings *s) { return 0; }

static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	static uint8_t buffer[1024];
	for (uint32_t i = 0; i < b->count; i++) {
		const tlp_record *r = tlp_record_at(b, i);
		tlp_count(0, 1);
		if (tlp_has_prefix(tlp_key(b, r), (tlp_bytes){(const uint8_t *)"panic", 5}))
			tlp_panic("this message is much longer than the output buffer of a small batch");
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
