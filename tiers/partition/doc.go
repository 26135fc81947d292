// Package partition implements a partition's owner. One goroutine, the loop, holds the state;
// other goroutines send it requests or read its View.
//
// Each operation has its own file and follows the same steps: package plan decides, the loop
// creates a job, a worker runs it, and the outcome's on method checks its fencing tokens and
// applies it atomically. See docs/CONCURRENCY.md.
//
// Background work is divided into activities (activity.go). Decisions about the remote tier
// take their lineage and bounds from state.authority (authority.go).
//
// Signatures determine what a function may access, and a test enforces this:
//
//	func (o *Owner) Append(ctx, ...)      any caller: channels and the View
//	func (s *state) onAppend(...)         the loop: all state, the local disk
//	func (j uploadJob) run(ctx, tools)    a worker: its own value, the bucket, the registry
//	func (r uploadDone) on(s *state)      the loop again
//
// Invariants:
//
//   - (P1) A record is acknowledged only after it is as durable as the topic requires and visible
//     in a published View.
//   - (P2) With AckFsync the high watermark never passes the synced offset.
//   - (P3) An outcome with stale tokens changes nothing (H2, F3, F6).
//   - (P4) A segment becomes CopyFinished only after the bucket confirms its size and CRC (R2).
//     The uploader never deletes such a segment's objects (R3).
//   - (P5) Segments are uploaded one at a time in offset order, leaving no gaps.
//   - (P6) A slow bucket delays only uploads, remote reads, log start updates and eviction.
//   - (P7) A new log start offset is stored in the control plane and bucket, then on disk, then
//     published, before anything below it is deleted (R8). Above it, a segment leaves one tier
//     only if the other holds it, as verified against the bucket.
//   - (P8) All remote deletions go through remotedelete.go, and pending deletions can be derived
//     from stored state.
package partition
