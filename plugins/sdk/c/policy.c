// Evicts uploaded segments from local disk after drop_local_ms, and expires them after expire_ms. A
// segment's age is that of its newest record.
#include "tlp.h"

enum { NOTHING, NOT_NEEDED, TOO_OLD }; // indexes into "reasons" in policy.json

static int64_t drop_local_ms = 86400000, expire_ms = 2592000000; // expire_ms -1: never

static int32_t configure(tlp_settings *s) {
	tlp_number(s, "drop_local_ms", &drop_local_ms);
	tlp_number(s, "expire_ms", &expire_ms);
	if (drop_local_ms < 0 || (expire_ms >= 0 && expire_ms < drop_local_ms))
		return tlp_refuse("drop_local_ms must not be negative or exceed expire_ms; set expire_ms to -1 to never expire");
	return 0;
}

static int32_t retain(const tlp_pass *p, tlp_decision *out) {
	int oldest = 1; // only a prefix of the log can expire
	for (uint32_t i = 0; i < p->count; i++) {
		const tlp_segment *s = tlp_segment_at(p, i);
		int64_t age = p->now - s->max_timestamp;
		if (s->max_timestamp < 0 || age < 0) age = -1; // unknown or future timestamp: keep
		oldest = oldest && !tlp_has(s, TLP_ACTIVE) && expire_ms >= 0 && age >= expire_ms;
		if (oldest) out[i] = (tlp_decision){.action = TLP_EXPIRE, .reason = TOO_OLD};
		else if (tlp_has(s, TLP_ON_DISK | TLP_IN_BUCKET) && age >= drop_local_ms) out[i] = (tlp_decision){.action = TLP_DROP_LOCAL, .reason = NOT_NEEDED};
	}
	return 0;
}

TLP_CONFIGURE(configure)
TLP_RETENTION(retain)
