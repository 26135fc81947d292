package doctor

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/remote"
)

// databaseTime limits an inspection of the control database.
const databaseTime = 30 * time.Second

func (e *checker) inspect(ctx context.Context, b remote.Bucket) (gateway.ClusterInspection, error) {
	ctx, cancel := context.WithTimeout(ctx, databaseTime)
	defer cancel()
	return gateway.InspectCluster(ctx, e.fs, e.c, b)
}

// cluster checks the control database and this node's membership.
func (e *checker) cluster(ctx context.Context) []Check {
	if e.c.Control == "" {
		return nil
	}
	checks := []Check{e.port(ctx, "cluster.listen", e.c.Cluster.Listen, nil)}
	if address := e.c.Cluster.Advertised; address != "" {
		checks = append(checks, e.advertised(ctx, "cluster.advertised", address))
	}
	found, err := e.inspect(ctx, nil)
	switch {
	case ctx.Err() != nil:
		return checks
	case err != nil:
		return append(checks, ok("control", "%v", err).fail("check the control URL, the credentials and the PostgreSQL server"))
	}
	e.hasDatabase = true
	admitted := ok("cluster.node", "the control database admits node %d with this data directory", e.c.NodeID)
	return append(checks, evaluateDatabase(found), unless(found.Join, admitted))
}

func evaluateDatabase(found gateway.ClusterInspection) Check {
	c := ok("control", "%s holds cluster %s, with %d of %s online", found.Database, found.Cluster, found.Online, human.Count(found.Nodes, "node"))
	if found.Cluster == "" {
		c.Found = found.Database + " is empty: the first start creates the tables"
	}
	if found.Sessions != nil { // the warnings include it
		return c.fail("%s", strings.Join(found.Warnings, "\n"))
	}
	if len(found.Warnings) > 0 {
		return c.warn("%s", strings.Join(found.Warnings, "\n"))
	}
	return c
}

// clusterClaim checks that the bucket belongs to the control database.
func (e *checker) clusterClaim(ctx context.Context) Check {
	if !e.hasDatabase {
		return skip("bucket.claim", "skipped: see the control check above")
	}
	found, err := e.inspect(ctx, e.bucket)
	return unless(cmp.Or(err, found.Claim), ok("bucket.claim", "the bucket belongs to the cluster in the control database (PostgreSQL)"))
}

// unless returns c, or a failure for a startup error, which includes its own remedy.
func unless(err error, c Check) Check {
	if err != nil {
		return ok(c.Name, "%v", err).fail("a node cannot start until this is fixed")
	}
	return c
}
