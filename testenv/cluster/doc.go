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
// Package simulation tests the real controller on a fake clock, and package multinode with processes
// and PostgreSQL.
package cluster
