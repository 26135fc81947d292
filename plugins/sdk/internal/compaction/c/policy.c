// Erases keys that start with one of the prefixes. The policy sees only the latest record of each
// key, because drop_superseded in policy.json leaves the others to the node.
#include "tlp.h"

enum { KEPT, ERASED }; // "reasons" in policy.json

static tlp_text_list prefixes;

static int32_t configure(tlp_settings *s) {
	tlp_texts(s, "prefixes", &prefixes);
	for (uint32_t i = 0; i < prefixes.len; i++)
		if (!prefixes.at[i].len) return tlp_refuse("prefixes: an empty prefix would erase every key");
	return 0;
}

static int erased(tlp_bytes key) {
	for (uint32_t i = 0; i < prefixes.len; i++)
		if (tlp_has_prefix(key, prefixes.at[i])) return 1;
	return 0;
}

static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	for (uint32_t i = 0; i < b->count; i++) {
		const tlp_record *r = tlp_record_at(b, i);
		if (erased(tlp_key(b, r))) tlp_drop(out, i, ERASED);
	}
	return 0;
}

TLP_CONFIGURE(configure)
TLP_COMPACTION(compact)
