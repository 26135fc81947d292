// Keeps a segment on disk only until the protected consumer groups have read it.
#include "rules.h"

static int32_t retain(const tlp_pass *p, tlp_decision *out) {
	for (uint32_t i = expired(p, out, p->retention_ms, p->retention_bytes); i < p->count; i++) {
		const tlp_segment *s = tlp_segment_at(p, i);
		if (!copied(s, &out[i]) || !tlp_has(s, TLP_ON_DISK)) continue;
		if (s->end > p->protected_end) decide(&out[i], TLP_PIN_LOCAL, UNREAD);
		else decide(&out[i], TLP_DROP_LOCAL, SETTLED);
	}
	return 0;
}

TLP_CONFIGURE(no_settings)
TLP_RETENTION(retain)
