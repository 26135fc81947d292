// Package cluster runs several nodes in this process, assembled by gateway.Start. They share a control
// database and a bucket. The test decides which node leads, stops, crashes or hangs.
//
//	c := cluster.Start(t, cluster.Options{})
//	c.CreateTopic("orders", 1, nil)
//	client := c.Client(kgo.DefaultProduceTopic("orders"))
//	...
//	c.Crash(1)
//	c.Elect("orders", 0, 2)
//	c.Start(1)
//	c.AwaitInSync("orders", 0, 1, 2, 3)
//
// Use it for tests that need real sockets or files, such as those of third-party clients. Other tests
// of a cluster belong in package simulation, which runs the real controller on a fake clock, or in
// package multinode, which runs processes and PostgreSQL.
package cluster
