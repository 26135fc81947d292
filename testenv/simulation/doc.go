// Package simulation tests a whole cluster under seeded faults. It has only test files.
//
// Three nodes run in this process, assembled by gateway.Start, with their real controller and a fake
// clock. The network, disks, bucket and control database are in memory. TestSingleNode runs one node
// instead, with SQLite on its simulated disk. In every fifth seed the nodes are busy: their cleaner is
// throttled, uploads queue up, and the database and the bucket are slow. Clients use the Kafka protocol
// and the admin API, and the checker judges every response as it arrives.
//
// A seed chooses a schedule of episodes. Each episode injects one fault or several overlapping ones
// into a healthy cluster, and ends them. The cluster must then recover, with an operator's help only
// where the manual requires it, and every partition is read in full. At the end, every request must
// finish and the warnings must stop. The schedule depends on the seed alone, but goroutine interleavings
// vary, so a failure may take several runs to reproduce.
//
// Stories vary the operations instead of the faults. A seed chooses a short sequence of everything that
// users do to one topic, and the ledger in storyledger_test.go checks each step. A failing story shrinks
// to one line. Loss stories destroy disks, databases and buckets instead, and the ledger in
// storylossledger_test.go derives from the surviving bytes what must be served. CONTRIBUTING.md has the
// commands.
//
// # Extending the simulation
//
//	To add                      Edit
//	a kind of topic             topics in workload_test.go
//	a client                    startWorkload in workload_test.go
//	an administrative request   chores in workload_test.go
//	a fault                     faults in faults_test.go, or singleNode in single_test.go
//	a rule for responses        checker_test.go, groups_test.go or transactions_test.go
//	one sequence of faults      a test that calls scenario
//	chosen leaders and records  a test that calls directed, with the steps in steps_test.go
//	a state to reach            goals in goals_test.go
//	a step of the runbooks      operate in operator_test.go
//	an operation of stories     families in storysteps_test.go
//	a loss in stories           lossOperations in storylosssteps_test.go
//	an event that must occur    count it with saw, and list it in required in simulation_test.go
//
// A scenario calls startProducers, injects faults and calls recover, as in TestTwoOfThreeNodesAreEnough.
// The checker verifies only the records of those producers. Call mayLoseDiskOnly before a fault that may
// lose records, or inject an episode with play, which does so. A directed test writes with produce
// and checks its records with wantValues, as in TestTheFirstReplicaLeadsAgain.
//
// The fake clock advances only when every goroutine is blocked on a channel or a timer. Code that
// waits for a sync.Mutex whose holder is doing I/O therefore stalls the simulation, which then
// prints all stacks.
package simulation
