// Reads every fact that there is: its output is a checksum of its input.
#include "tlp.h"

static int64_t salt = 0;
static tlp_bytes word;
static int flag;
static tlp_number_list numbers;
static tlp_text_list words;
static uint64_t sum;

static void mix(uint64_t v) { sum = (sum ^ v) * 1099511628211u; }
static void bytes(tlp_bytes b) { for (uint32_t i = 0; i < b.len; i++) mix(b.at[i]); }
static uint32_t fold(void) { return (uint32_t)(sum ^ sum >> 32); }
static void begin(void) {
	sum = 14695981039346656037u; mix(salt); bytes(word);
	if (flag) mix(1);
	for (uint32_t i = 0; i < numbers.len; i++) mix(numbers.at[i]);
	for (uint32_t i = 0; i < words.len; i++) bytes(words.at[i]), mix(0);
}

static int32_t configure(tlp_settings *s) {
	tlp_number(s, "salt", &salt);
	tlp_number(s, "salt", &salt); // a setting that is read twice counts once
	tlp_text(s, "word", &word);
	tlp_boolean(s, "flag", &flag);
	tlp_numbers(s, "numbers", &numbers);
	tlp_texts(s, "words", &words);
	return 0;
}

static int32_t retain(const tlp_pass *p, tlp_decision *out) {
	if (salt == 13) { tlp_log(TLP_ERROR, "broken on purpose"); __builtin_trap(); }
	begin();
	mix(p->flags); mix(p->now); mix(p->log_start); mix(p->local_log_start); mix(p->high_watermark); mix(p->last_stable); mix(p->remote_end);
	mix(p->protected_end); mix(p->partition); mix(p->leader_epoch); mix(p->total_bytes); mix(p->local_bytes); mix(p->retention_ms); mix(p->retention_bytes);
	bytes(tlp_topic(p)); mix(tlp_topic_bytes(p)); mix(tlp_free_disk_bytes(p));
	for (uint32_t i = 0; i < p->count; i++) {
		const tlp_segment *s = tlp_segment_at(p, i);
		mix(s->base); mix(s->end); mix(s->size); mix(s->max_timestamp); mix(s->first_timestamp); mix(s->first_epoch); mix(s->last_epoch);
		mix(s->flags); mix(s->tier); mix(s->records);
		out[i] = (tlp_decision){TLP_PIN_LOCAL, TLP_REMOTE, sum % 256, fold()};
	}
	return 0;
}

static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	begin();
	mix(b->flags); mix(b->value_prefix); mix(b->now); mix(b->base_offset); mix(b->clean_before); mix(b->tombstone_horizon); mix(b->log_start);
	mix(b->seed); mix(b->partition); mix(b->seq);
	bytes(tlp_batch_topic(b));
	uint64_t head = sum; // a verdict must not depend on the records beside it
	for (uint32_t i = 0; i < b->count; i++) {
		sum = head;
		const tlp_record *r = tlp_record_at(b, i);
		mix(r->offset_delta); mix(r->attributes); mix(r->timestamp); mix(r->value_len); mix(r->key_hash);
		bytes(tlp_key(b, r));
		bytes(tlp_value(b, r));
		for (tlp_header h = {0}; tlp_next_header(b, r, &h);) bytes(h.key), bytes(h.value);
		if (fold() % 2) tlp_drop(out, i, fold() >> 24);
	}
	return 0;
}

TLP_CONFIGURE(configure)
TLP_RETENTION(retain)
TLP_COMPACTION(compact)
