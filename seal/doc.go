// Package seal holds the rules for switching a partition from a classic log to an object-first
// log, and for rebuilding a replica of an object-first partition.
//
// The seal is the first offset of the object-first log. Records below it were appended by a leader
// to its local log. Records at or above it are committed through the write-ahead log (WAL) in the
// bucket and all carry one leader epoch, the object-first epoch.
//
// The recorded epochs are the leader epochs of the records below the seal offset, as stored at the
// switch. Together with the object-first epoch, they form the authoritative lineage. The anchor
// segment is the remote segment from which a replica rebuilds its local log. The cross-tier start
// is the lowest offset that is readable in any tier; the control database stores it as the log start
// offset, and rejects updates from outdated leader epochs.
//
// The package is pure: it performs no I/O and reads no clock. Packages partition and wal apply its
// rules, and TestSealSimulation checks them with seeded schedules of switches, elections, purges,
// crashes and disk losses.
//
// # Rules of the switch
//
//   - SEAL-S1: The object-first epoch is higher than every leader epoch below the seal offset,
//     including the epochs of abort markers. See switch.go.
//   - SEAL-S2: The seal offset is committed together with all leader epochs of the leader's log
//     below that offset. See switch.go.
//   - SEAL-S3, SEAL-L1: A switch completes only if the leader epoch of the last classic record is
//     recorded, or the partition has no classic records. A replica always checks its log against
//     the recorded epochs. See switch.go.
//   - SEAL-S4, SEAL-L13: The leader reports in a gauge how many remote segments hold discarded
//     records, including segments that span the seal offset. See retention.go.
//   - SEAL-L12: Committing the seal offset also sets the cross-tier start to the leader's log start
//     offset. Missing offsets at the start of the log are skipped only after the operator accepts
//     their loss. See tiers/partition/switch.go and switch.go.
//
// # Rules of an object-first partition
//
//   - SEAL-P1, SEAL-P2: Records are copied from the WAL to the end of the local log in offset
//     order, and never below the seal offset. See tiers/partition/consolidate.go.
//   - SEAL-P3, SEAL-L4: Every record from the seal offset on has the object-first epoch. Later
//     leader elections add no epoch to the log's lineage. See state.go and tiers/wal/reader.go.
//   - SEAL-P4: Followers fetch only the records below the seal offset. A follower is in sync once
//     it fetches at the seal offset with the last recorded epoch. See tiers/partition/replicate.go.
//   - SEAL-P5, SEAL-L10: Lookups of a leader epoch's end offset use the recorded epochs, so they
//     reveal a log that diverges below the seal offset. See tiers/internal/read/reader.go.
//   - SEAL-P6: No local segment spans the seal offset. See tiers/partition/consolidate.go and
//     tiers/partition/switch.go.
//   - SEAL-P10, SEAL-L9: Only the leader instance that registered with the WAL last may remove
//     records from the WAL, even within one leader epoch. See tiers/wal/log.go.
//   - SEAL-P11, SEAL-L8: Upload progress counts only remote records that match the authoritative
//     lineage. From the seal offset on, only records of the object-first epoch count. See
//     rebuild.go.
//   - SEAL-P12: Records are never removed from the WAL beyond the first gap in the remote segments.
//     See tiers/wal/index.go and tiers/partition/prune.go.
//
// A replica that has all records below the seal offset never leaves the in-sync replicas for lag.
// Once the switch is complete, any replica may be elected leader.
//
// # Rules for checking and rebuilding a replica
//
// A replica serves nothing until it has checked its log and, if necessary, rebuilt it. A partition
// reopens for every new leader epoch, but not for a change of the in-sync replicas.
//
//   - SEAL-G1: A replica keeps its log only if its leader epochs below the seal offset match the
//     recorded epochs, including the epochs of segments that are no longer on disk. See check.go.
//   - SEAL-G2: A replica keeps its log only if all offsets from the seal offset on have the
//     object-first epoch. See check.go.
//   - SEAL-G3: A replica must recreate its log if its stored upload progress is beyond its log end.
//     Strandline computes upload progress instead of storing it. See check.go.
//   - SEAL-G4: A replica must recreate its log if a copy being built on another disk (Kafka's
//     future log) is not a prefix of the log. Only unit tests cover this rule, because Strandline
//     does not move logs between disks. See check.go.
//   - SEAL-G5: A replica whose log cannot be recreated goes offline and retries. If that replica is
//     the leader, an in-sync replica takes over. See gateway/broker/switchloop.go.
//   - SEAL-G6: A background job or fetch that began before a local log was truncated or recreated
//     cannot modify the new log. See tiers/partition/sealrebuild.go and tiers/partition/follow.go.
//   - SEAL-G7, SEAL-L2, SEAL-L5: Replicas that lost their disk, diverged or lag all rebuild their
//     local log by the same procedure. A crash at any step leaves a log that is checked and rebuilt
//     when it is next opened. See tiers/partition/sealopen.go and tiers/partition/sealrebuild.go.
//   - SEAL-G8: When a replica rebuilds its log from a remote segment, it ignores the part of the
//     segment whose leader epochs differ from the authoritative lineage. See rebuild.go.
//   - SEAL-G9: A replica rebuilds from the remote segment that holds the last classic record in its
//     recorded epoch. If the WAL no longer starts at the seal offset, the replica uses the segment
//     that holds the last offset removed from the WAL, in the object-first epoch. See rebuild.go.
//   - SEAL-L3: A replica may keep a log that ends early, as long as its leader epochs match the
//     recorded epochs. See check.go.
//   - SEAL-L11: A rebuilt log takes its producer state from a remote segment's snapshot only if the
//     log starts exactly at that segment's end. See rebuild.go.
//
// Rebuilding a local log needs no marker file, because the log deletes its segments from the end
// and creates the new segment last. Recreating a log fences its background jobs, so they need not
// be canceled first.
//
// # Rules for remote segments and lineage
//
// Offsets whose loss the operator accepted count as uploaded.
//
//   - SEAL-N1: A valid remote segment is deleted only if it ends at or below the cross-tier start,
//     never because its leader epochs are old. See tiers/plan/retention.go.
//   - SEAL-L6: After a switch completes, a remote segment with discarded records is deleted once
//     other segments hold its valid records, except under legal hold. See retention.go and
//     tiers/partition/remotedelete.go.
//   - SEAL-L7: A read of a remote segment stops where the segment's leader epochs differ from the
//     authoritative lineage. See state.go.
package seal
