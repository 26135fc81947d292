// Package groups is the group coordinator: it manages membership, assignments and committed
// offsets.
//
// Membership is a pure state machine: package classic for Kafka's classic protocol and package
// modern for KIP-848. Each active group has an owner goroutine that holds the machine, its timer
// and pending requests. An idle group exists only in the control database.
//
// Groups hash into slots, each coordinated by one node. A standalone node holds all slots.
//
// Offsets are control database rows keyed by group, partition id and history, and are not cached. A
// recreated topic therefore starts without offsets. A consumer that assigns its own partitions
// commits without joining the group.
//
// # Rules
//
// An owner goroutine blocks only on the control database. G1 to G4 and G7 to G9 also apply to KIP-848
// groups, with epochs in place of generations.
//
//   - G1: Generations, assignments and member IDs are durable before they are sent, so a restarted
//     node still rejects members of earlier generations.
//   - G2: Only current members may commit offsets, but any client may commit for an empty group.
//     Other commits fail with UNKNOWN_MEMBER_ID, ILLEGAL_GENERATION, FENCED_INSTANCE_ID or, before
//     the assignment, REBALANCE_IN_PROGRESS.
//   - G3: An accepted offset commit is stored before the next generation is announced, so a
//     partition's new owner sees the latest offset.
//   - G4: A node restart keeps group members and assignments, and resets their session timers.
//     After a rebuild from the bucket, groups have no members.
//   - G5: A restarted static member keeps its assignment and fences its previous instance. A static
//     member's return causes a rebalance only if its subscription or assignor changed or a
//     partition was purged.
//   - G6: A rebalance waits for the group's longest rebalance timeout, then removes members that
//     did not join or sync. Absent static members stay until their session ends.
//   - G7: Committed offsets expire groups.offsets_retention after the group becomes empty. For
//     standalone consumers and unsubscribed topics, that period counts from the commit. No offsets
//     expire during a rebalance or in the first day after a node starts.
//   - G8: Only an empty group can be deleted or have its offsets reset, and both changes are
//     atomic. Offsets of subscribed topics cannot be deleted.
//   - G9: Members' sessions do not expire because the node was paused or the control database was
//     unavailable.
//   - G10: Under KIP-848, a partition moves to another member only after its holder stops listing
//     it in a heartbeat of the current epoch, or the holder's rebalance timeout or session ends. A
//     member must acknowledge each assignment or revocation before it gets another. As in Kafka, a
//     partition list that a member repeats after a lost response counts as an acknowledgement.
//   - G11: Under KIP-848, a member may commit only for partitions that it has held since the member
//     epoch in its request (KIP-1251); other commits fail with STALE_MEMBER_EPOCH or
//     UNKNOWN_MEMBER_ID. A member may fetch offsets only in its current epoch.
//   - G12: The KIP-848 assignor uniform spreads all subscribed partitions as evenly as possible,
//     and takes partitions only from overloaded members. Topic changes apply at the next heartbeat.
//   - G13: A non-empty group rejects clients of the other group protocol: classic clients get
//     INCONSISTENT_GROUP_PROTOCOL, and KIP-848 clients get GROUP_ID_NOT_FOUND. A static member may
//     change its protocol if it is the only classic member, or if all KIP-848 members have left.
//   - G14: Every write of group state carries the coordinator's epoch, so a replaced coordinator
//     fails with NOT_COORDINATOR. A new coordinator loads its groups and their members from the
//     control database.
//
// # Design
//
//   - To avoid unread partitions and needless waits, the coordinator differs from Kafka's in its
//     handling of static members (G5, G6), and immediately removes a client that disconnects before
//     learning its member ID.
//   - Members are stored at join and at assignment, so a node crash never reuses a generation or
//     forces a rebalance. A group handles no further request until its state is stored, so no state
//     in memory needs a rollback.
//   - One row holds a group and its target assignment. Recomputing the target after a restart would
//     move partitions, and one row needs only one fencing check.
//   - Concurrent heartbeats share one assignment computation and one write. A thousand consumers
//     then start in a second, and small groups avoid Kafka's delay.
//   - Committed offsets and assignments store the history generation, so that a commit from before
//     a purge is rejected even if it has no leader epoch. A purge revokes no KIP-848 assignment,
//     because a member with auto.offset.reset=latest would skip records.
package groups
