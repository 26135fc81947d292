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
// A line that begins with "== " starts a scene. Each scene has its own node, with an in-memory
// disk, bucket and network, and a clock that advances only in "pass" steps. A title that ends in ",
// for WORD of a b c" runs the scene once for each value, with WORD replaced in every line. Lines
// that begin with # are comments.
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
//	                                      produce one batch per record; a producer ID makes them idempotent
//	fetch TOPIC OFFSET [and TOPIC OFFSET] [epoch E] [last E] [wait SECONDS] [least BYTES]
//	                                      epoch is the current leader epoch, last the last fetched epoch
//	consume GROUP TOPIC                   resume at the committed offset, fetch and commit
//	poll CONSUMER TOPIC [auto]            read from the position that the node stores; auto advances it
//	progress CONSUMER TOPIC               the consumer's stored offset and last polled offset
//	join GROUP TOPIC                      join or rejoin as the only member, which sends later commits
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
//	fail POINT [TIMES]                    make a disk or bucket operation fail
//	pass DURATION                         advance the clock
//	crash                                 kill the process; all written data survives, synced or not
//	power cut                             only synced data survives
//	stop                                  shut down cleanly
//	start
//	restart
//	rebuild                               discard the disk and rebuild from the bucket
//	damage TOPIC OFFSET                   corrupt one bit of the batch on disk
//	sweep [all]                           delete orphaned objects; all: also from before a rebuild
//	dirs                                  the history directories on disk
//	objects                               the segments that are in the bucket
//
// POINT is the name of a partition.Point, or of a disk or bucket operation listed in holds.go.
package script
