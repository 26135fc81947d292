// Keeps the latest record of each key, and erases keys that start with one of the prefixes.
#include "tlp.h"

enum { KEPT, SUPERSEDED, ERASED }; // reasons in ../compaction.go

// Sorted, and none starts with another, so that a binary search finds the only possible match.
// A linear search through thousands of prefixes would run out of fuel.
static tlp_text_list prefixes;

static int less(tlp_bytes a, tlp_bytes b) {
	for (uint32_t i = 0; i < a.len && i < b.len; i++)
		if (a.at[i] != b.at[i]) return a.at[i] < b.at[i];
	return a.len < b.len;
}

static void shell_sort(tlp_bytes *items, uint32_t n) {
	uint32_t gap = 1;
	while (gap < n / 3) gap = 3 * gap + 1;
	for (; gap; gap /= 3)
		for (uint32_t i = gap; i < n; i++) {
			tlp_bytes item = items[i];
			uint32_t j = i;
			for (; j >= gap && less(item, items[j - gap]); j -= gap) items[j] = items[j - gap];
			items[j] = item;
		}
}

static int32_t configure(tlp_settings *s) {
	tlp_texts(s, "prefixes", &prefixes);
	shell_sort(prefixes.at, prefixes.len);
	uint32_t n = 0;
	for (uint32_t i = 0; i < prefixes.len; i++) {
		if (!prefixes.at[i].len) return tlp_refuse("prefixes: an empty prefix would erase every key");
		if (!n || !tlp_has_prefix(prefixes.at[i], prefixes.at[n - 1])) prefixes.at[n++] = prefixes.at[i];
	}
	prefixes.len = n;
	return 0;
}

static int erased(tlp_bytes key) {
	uint32_t low = 0, high = prefixes.len;
	while (low < high) {
		uint32_t middle = (low + high) / 2;
		if (less(key, prefixes.at[middle])) high = middle;
		else low = middle + 1;
	}
	return low && tlp_has_prefix(key, prefixes.at[low - 1]);
}

static int32_t compact(const tlp_batch *b, const tlp_verdicts *out) {
	for (uint32_t i = 0; i < b->count; i++) {
		const tlp_record *r = tlp_record_at(b, i);
		if (r->attributes & TLP_SUPERSEDED) tlp_drop(out, i, SUPERSEDED);
		else if (erased(tlp_key(b, r))) tlp_drop(out, i, ERASED);
	}
	return 0;
}

TLP_CONFIGURE(configure)
TLP_COMPACTION(compact)
