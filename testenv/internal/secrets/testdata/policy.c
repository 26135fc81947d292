// Drops superseded records and keys that start with "erased/", and redacts values that start with
// "secret ".
#include "tlp.h"

static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	const tlp_bytes erased = {(const uint8_t *)"erased/", 7}, secret = {(const uint8_t *)"secret ", 7};
	for (uint32_t i = 0; i < b->count; i++) {
		const tlp_record *r = tlp_record_at(b, i);
		if (r->attributes & TLP_SUPERSEDED || tlp_has_prefix(tlp_key(b, r), erased)) tlp_drop(out, i, 0);
		else if (tlp_has_prefix(tlp_value(b, r), secret)) tlp_replace_value(out, i, (tlp_bytes){(const uint8_t *)"redacted", 8}, 0);
	}
	return 0;
}

static int32_t configure(tlp_settings *s) { return 0; }

TLP_CONFIGURE(configure)
TLP_COMPACTION(compact)
