package simulation

// Known shortcomings of the product. The checker tolerates each one only through its constant here.
// To test a fix, set the constant to false, then delete it.
const (
	// A node that cannot reach the bucket remains the leader of its object-first partitions.
	gapLeaderWithoutBucketStays = true

	// Without the database, the nodes stop serving within a lease, even if they can reach each other.
	gapDatabaseOutageStopsService = true
)
