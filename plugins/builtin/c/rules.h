// Shared code of the built-in retention policies. Decisions and reasons must match ../retention.go.
#define TLP_WITHOUT_SIZES // none of them reads the sizes, so the node need not measure them
#include "tlp.h"
enum { NOTHING, TOO_OLD, TOO_MUCH, NOT_COPIED, NO_ROOM, SETTLED, UNREAD }; // reasons in ../builtin.go

// Writes one word instead of four fields, because each store has a bounds check.
static inline void decide(tlp_decision *d, uint8_t action, uint16_t reason) {
	uint64_t tier = action == TLP_OFFLOAD ? TLP_REMOTE : TLP_LOCAL, all = action | tier << 8 | (uint64_t)reason << 16;
	__builtin_memcpy(d, &all, sizeof all);
}

// Returns the age of a segment's newest record in milliseconds, or -1 if it is unknown.
static inline int64_t age(const tlp_pass *p, const tlp_segment *s) {
	return s->max_timestamp < 0 || s->max_timestamp > p->now ? -1 : p->now - s->max_timestamp;
}

// Applies Kafka's retention rules and returns the number of expired segments.
static inline uint32_t expired(const tlp_pass *p, tlp_decision *out, int64_t ms, int64_t limit) {
	int64_t over = p->total_bytes - limit;
	for (uint32_t i = 0; i < p->count; i++) {
		const tlp_segment *s = tlp_segment_at(p, i);
		int old = ms >= 0 && age(p, s) >= ms, much = limit >= 0 && over >= s->size;
		if (tlp_has(s, TLP_ACTIVE) || (!old && !much)) return i;
		over -= s->size;
		decide(&out[i], TLP_EXPIRE, old ? TOO_OLD : TOO_MUCH);
	}
	return p->count;
}

// Returns whether a segment is uploaded, and proposes the upload of a closed one that is not.
static inline int copied(const tlp_segment *s, tlp_decision *d) {
	if (tlp_has(s, TLP_IN_BUCKET)) return 1;
	if (tlp_has(s, TLP_SEALED) && !tlp_has(s, TLP_UPLOADING)) decide(d, TLP_OFFLOAD, NOT_COPIED);
	return 0;
}

static inline int32_t no_settings(tlp_settings *s) { return 0; }
