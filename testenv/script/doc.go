// Package script runs scripted scenarios from testdata against a node. For example:
//
//	== purged while a fetch reads from the bucket
//	topic t local.retention.bytes=0
//	append t 3                                -> 0..2
//	roll t
//	copy t
//	hold remote.read.done
//	a: fetch t 0 epoch 0                      -> waits; held at remote.read.done
//	purge t
//	append t 5                                -> 0..4
//	release remote.read.done                  -> a: 74 FENCED_LEADER_EPOCH
//
// # How to write one
//
// Write the steps without outcomes, then
//
//	go test ./testenv/script -run TestScripts/FILE -rewrite
//
// fills in the outcomes. Review them: they record actual behavior, which may be wrong. Later runs
// must match them.
//
// A line that begins with "== " begins a scene, in a world of its own: a whole node
// on a disk, a bucket and a network in memory, with a clock that only moves when the
// script says so. A title that ends in ", for WORD of a b c" plays its scene once for
// each of them, with WORD replaced in every line. Lines that begin with # are comments.
//
// A step's outcome is recorded once all goroutines are blocked. It lists the step's result (empty
// on success), the waiting steps that finished, and the workers that reached a hold. A step that
// may block needs a name ("a:"). "waits" therefore proves that the step is blocked.
//
// To test a race, hold a worker, perform the other operation and release it. Cover both orders.
//
// # Automatic checks
//
// Every record read and every offset assigned is checked against a ledger (ledger.go). Each scene
// ends by draining all work, reading every log, checking files and objects, and repeating the
// checks after a power cut (check.go). A hold that was never reached or a step that still waits
// is an error.
//
// # Steps
//
// TOPIC is a name, with a suffix such as "/1" for a partition other than 0.
//
//	append TOPIC COUNT [producer ID] [seq N]
//	                                      produce records, each in a batch of its own; with an id, idempotent ones
//	fetch TOPIC OFFSET [and TOPIC OFFSET] [epoch E] [last E] [wait SECONDS] [least BYTES]
//	                                      epoch is the leader's as the client knows it, last that of its last record
//	consume GROUP TOPIC                   a consumer with auto-commit: goes on where it was, reads, commits
//	poll CONSUMER TOPIC [auto]            the next records of a consumer whose progress the node keeps; auto: stores it
//	progress CONSUMER TOPIC               its stored next offset, and the last one that it was given
//	join GROUP TOPIC                      become the only member of a group, or join again: it commits for the group from now on
//	commit GROUP TOPIC OFFSET [epoch E]   OffsetCommit
//	committed GROUP TOPIC                 OffsetFetch
//	end TOPIC EPOCH                       OffsetForLeaderEpoch: where an epoch ends
//	trim TOPIC OFFSET                     DeleteRecords
//
//	topic NAME [partitions N] [KEY=VALUE...]
//	set NAME KEY=VALUE...                 change settings
//	delete NAME                           delete a topic
//	purge TOPIC                           end the history of a partition
//	roll TOPIC                            close the active segment
//	copy TOPIC                            wait until all closed segments are in the bucket
//	retain TOPIC                          apply retention now
//	log TOPIC                             start, end, lineage and tiers
//	checkpoints TOPIC                     the partition's checkpoint entries
//	lost TOPIC OFFSET                     expect the loss of records from this offset on
//
//	hold POINT [TOPIC]                    block workers at a point until release
//	release POINT
//	fail POINT [TIMES]                    have an operation of the disk or the bucket fail
//	pass DURATION                         let time go by
//	crash                                 end the process: what it wrote is there, synced or not
//	power cut                             only what was synced is there
//	stop                                  shut down cleanly
//	start
//	restart
//	rebuild                               discard the disk and rebuild from the bucket
//	damage TOPIC OFFSET                   flip a bit of the batch on disk: a fault of the disk, not a power cut
//	sweep [all]                           delete orphaned objects; all: also from before a rebuild
//	folders                               the histories that are on disk
//	objects                               the segments that are in the bucket
//
// Points are those of partition.Point, and those of the disk and the bucket in
// holds.go.
package script
