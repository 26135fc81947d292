// Package promotion owns the document that a promotion leaves in the control database when it keeps the facts of
// the surviving one. The document tells the nodes what the lost bucket had and the backup lacks. Any other
// recovery uses it for the missing segments at the end of a log.
// docs/internals/format/control-plane.md has its format.
//
// # Rules
//
//   - KEEP-1: Topics, settings, log starts, users and documents come from the surviving database, which is only read.
//   - KEEP-2: No offset that the database knew as assigned is assigned again, even if its record is lost.
//   - KEEP-3: Records that only the backup's WAL has become segments before the database's index hides them.
//   - KEEP-4: An erase request that had not ended at the round restarts, or is shown until an operator dismisses it.
//   - KEEP-5: A promotion that is repeated after an interruption has the same result.
package promotion
