// Decides by the age of a segment's newest record.
#include "rules.h"

static int64_t offload_ms, drop_local_ms = 86400000, expire_ms = 2592000000; // expire_ms -1: never

static int32_t configure(tlp_settings *s) {
	tlp_number(s, "offload_ms", &offload_ms);
	tlp_number(s, "drop_local_ms", &drop_local_ms);
	tlp_number(s, "expire_ms", &expire_ms);
	if (offload_ms < 0 || drop_local_ms < offload_ms || (expire_ms >= 0 && expire_ms < drop_local_ms))
		return tlp_refuse("want 0 <= offload_ms <= drop_local_ms <= expire_ms, or expire_ms -1");
	return 0;
}

static int32_t retain(const tlp_pass *p, tlp_decision *out) {
	const int64_t now = p->now, offload = offload_ms, drop_local = drop_local_ms; // copied, because the output may alias them
	for (uint32_t i = expired(p, out, expire_ms, -1); i < p->count; i++) {
		const tlp_segment *s = tlp_segment_at(p, i);
		int64_t old = now - s->max_timestamp; // negative for a future timestamp, which is kept
		if (s->max_timestamp < 0 || old < offload || !copied(s, &out[i])) continue;
		if (tlp_has(s, TLP_ON_DISK) && old >= drop_local) decide(&out[i], TLP_DROP_LOCAL, SETTLED);
	}
	return 0;
}

TLP_CONFIGURE(configure)
TLP_RETENTION(retain)
