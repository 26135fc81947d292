// Keeps a configured number of bytes on disk, or half as many under disk pressure.
#include "rules.h"

static int64_t bytes = 10ll << 30;

static int32_t configure(tlp_settings *s) {
	tlp_number(s, "bytes", &bytes);
	return bytes < 0 ? tlp_refuse("bytes is negative") : 0;
}

static int32_t retain(const tlp_pass *p, tlp_decision *out) {
	int64_t over = p->local_bytes - (p->flags & TLP_DISK_PRESSURE ? bytes / 2 : bytes);
	uint32_t first = expired(p, out, p->retention_ms, p->retention_bytes);
	for (uint32_t i = 0; i < p->count; i++) {
		const tlp_segment *s = tlp_segment_at(p, i);
		if (i < first) {
			if (tlp_has(s, TLP_ON_DISK)) over -= s->size;
		} else if (!copied(s, &out[i])) {
			over = 0; // this segment and all later ones stay
		} else if (tlp_has(s, TLP_ON_DISK) && over > 0) {
			decide(&out[i], TLP_DROP_LOCAL, NO_ROOM);
			over -= s->size;
		}
	}
	return 0;
}

TLP_CONFIGURE(configure)
TLP_RETENTION(retain)
