// Package catalog owns what a partition knows about its remote segments: the index, whether the
// index is current, and the progress of each deletion.
//
// The rows in the control database are the truth, and the index is a copy of them. Three writers
// change rows: the uploader, the cleaner and the deleter. A write that returns an error may still
// have taken effect, and a row may also change on another node. The catalog treats all such cases
// alike. The index becomes stale, a reload reads the rows, and the rows show what happened. Until
// then nothing that depends on the outcome is deleted.
//
// A reload is useful only if no write overlaps it, because its rows could otherwise undo the
// write's change to the index. Writers therefore bracket their writes with Begin and End, and
// begin a write only while the catalog is settled, so that no writer can starve a reload.
//
// A Catalog belongs to the partition's loop and does no I/O once the partition is open. Load and
// Step are values that a worker runs, and the loop passes their results back.
//
// # Rules
//
//   - M1: A reload starts only while no write is in progress, and its rows are discarded if a write
//     begins before they are applied.
//   - M2: A leader deletes every unfinished upload that a reload finds, except one that it finishes
//     while it opens (plan's R21). It aborts an unfinished rewrite in the control database instead,
//     because the rewrite's commit may still be in flight and would make it the only copy.
//   - M3: A segment is hidden from the index before its row is marked. A reload does not make it
//     readable again, unless the deletion was derived from the rows and can be canceled.
//   - M4: A follower reads rows only if their version has changed.
package catalog
