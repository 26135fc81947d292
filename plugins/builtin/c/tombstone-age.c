// Keeps the latest record of each key, and drops tombstones that are at least age_ms old.
#include "tlp.h"

enum { KEPT, SUPERSEDED, OLD_TOMBSTONE }; // reasons in ../compaction.go

static int64_t age_ms = 86400000;

static int32_t configure(tlp_settings *s) {
	tlp_number(s, "age_ms", &age_ms);
	return age_ms < 0 ? tlp_refuse("age_ms must not be negative") : 0;
}

static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	for (uint32_t i = 0; i < b->count; i++) {
		const tlp_record *r = tlp_record_at(b, i);
		if (r->attributes & TLP_SUPERSEDED) tlp_drop(out, i, SUPERSEDED);
		else if (r->attributes & TLP_TOMBSTONE && r->timestamp >= 0 && r->timestamp <= b->now - age_ms) tlp_drop(out, i, OLD_TOMBSTONE);
	}
	return 0;
}

TLP_CONFIGURE(configure)
TLP_COMPACTION(compact)
