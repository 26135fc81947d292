package released

// From release 0.6.0 on, the fixtures have two more kinds of rewritten segments, both at format level 4:
//
//   - Each of erasedTrashTopics had two segments of five records, before a removal that can be undone for a
//     century. An erase request has then rewritten the first one in the trash, without the record at offset 3.
//   - "keyed-merged" has one segment in the bucket, which has replaced a compacted one and two dirty ones.
//     min.compaction.lag.ms keeps their superseded records.
var erasedTrashTopics = []string{"erased-trash-trim", "erased-trash-delete"}
