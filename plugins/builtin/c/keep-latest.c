// Keeps the latest record of each key, as Kafka does.
#include "tlp.h"

enum { KEPT, SUPERSEDED }; // reasons in ../compaction.go

static int32_t configure(tlp_settings *s) { return 0; }

static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	for (uint32_t i = 0; i < b->count; i++)
		if (tlp_record_at(b, i)->attributes & TLP_SUPERSEDED) tlp_drop(out, i, SUPERSEDED);
	return 0;
}

TLP_CONFIGURE(configure)
TLP_COMPACTION(compact)
