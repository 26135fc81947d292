package compat

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/pgsrv"
)

// The notes of the customers 42 and 43 are private. The bytes of the decimal 13362 spell "42".
const shopTables = `
create table customers (id numeric(10, 0) primary key, note text);
create table products (id int primary key, note text);
create table orders (id int primary key, customer_id numeric(10, 0), product_id int, note text);
create table payments (id int primary key, customer_id numeric(10, 0), note text);
alter table customers replica identity full;
alter table orders replica identity full;
insert into customers values (42, 'private-ana'), (43, 'private-bo'), (13362, 'public-cy');
insert into products values (42, 'public-lamp');
insert into orders values (1, 42, 42, 'private-a'), (2, 43, 42, 'private-b'), (42, 13362, 42, 'public-c');
insert into payments values (42, 13362, 'public-d'), (7, 43, 'private-e');`

// shop is a node to which Debezium writes the changes of a database.
type shop struct {
	ecosystem
	db    *pgx.Conn
	admin *client.Client
}

func newShop(t *testing.T, dir string) shop {
	t.Helper()
	e := ecosystemOn(t, dir+"/data", "dir:"+dir+"/bucket")
	s, server := shop{ecosystem: e, admin: client.New(e.node.Admin, nil)}, pgsrv.Start(t)
	connect := func() {
		db, err := pgx.Connect(e.ctx, server.URL("public"))
		e.must(err)
		t.Cleanup(func() { _ = db.Close(e.ctx) })
		s.db = db
	}
	connect()
	s.sql("alter system set wal_level = logical")
	server.Stop()
	e.must(server.Resume(e.ctx))
	connect()
	s.sql(shopTables)
	var classpath []string
	for _, of := range []string{"ecosystem", "debezium"} {
		text, err := os.ReadFile("../" + of + "/classpath")
		e.must(err)
		classpath = append(classpath, strings.TrimSpace(string(text)))
	}
	worker := e.file(`bootstrap.servers=%s
listeners=http://%s
offset.storage.file.filename=%s/offsets
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
plugin.discovery=service_load
`, e.addr, free(t), t.TempDir())
	c := s.db.Config()
	connector := e.file(`name=shop
connector.class=io.debezium.connector.postgresql.PostgresConnector
plugin.name=pgoutput
topic.prefix=shop
database.hostname=%s
database.port=%d
database.user=%s
database.dbname=%s
`, c.Host, c.Port, c.User, c.Database)
	e.java("-cp", strings.Join(classpath, ":"), "org.apache.kafka.connect.cli.ConnectStandalone", worker, connector)
	return s
}

func (s shop) sql(statements string) {
	_, err := s.db.Exec(s.ctx, statements)
	s.must(err)
}

// count returns the number of values with a text in the topics whose names contain part.
func (s shop) count(part, text string) (n int) {
	topics, err := kadm.NewClient(s.client).ListTopics(s.ctx)
	s.must(err)
	for _, topic := range topics.Names() {
		if !strings.Contains(topic, part) {
			continue
		}
		var page client.Polled
		s.await(topic+" to open", func() bool {
			page, err = s.admin.Poll(s.ctx, topic, 0, client.Poll{Strategy: "first", Count: 1000})
			return err == nil
		})
		for _, r := range page.Records {
			if bytes.Contains(r.Value, []byte(text)) {
				n++
			}
		}
	}
	return n
}

func (s shop) awaitCount(part, text string, want int) {
	s.await(text+" in "+part, func() bool { return s.count(part, text) >= want })
}

// erase runs the command for the private customers.
func (s shop) erase(args ...string) (r client.EraseReceipt) {
	common := []string{"topic", "erase", "--admin", s.node.Admin, "--json", "--keys-file", s.file("42\n43\n")}
	out, errs, err := binary.Run(s.ctx, binary.Build(s), nil, append(common, args...)...)
	if json.Unmarshal([]byte(out), &r) != nil {
		s.Fatalf("%v: %v\n%s", args, err, errs)
	}
	return r
}

func TestEraseCustomersOfDebeziumAndStreams(t *testing.T) {
	dir := t.TempDir()
	s := newShop(t, dir)
	for _, table := range []string{"customers", "products", "orders", "payments"} {
		s.awaitCount(table, "public-", 1)
	}
	s.sql(`delete from customers where id = 43; delete from orders where id in (2, 42);
		insert into orders values (3, 13362, 42, 'public-last')`)
	stop := s.java("../debezium/Shop.java", s.addr, t.TempDir())
	for _, output := range []string{"shop-windows", "shop-sessions", "shop-paid"} {
		s.awaitCount(output, "public-last", 1)
	}
	stop()
	public := s.count("", "public-")

	args := []string{
		"--topic-prefix", "shop", "shop.public.customers:field=payload.after.id",
		"shop.public.orders:field=payload.after.customer_id", "shop.public.payments:field=payload.after.customer_id",
	}
	// The request rolls the changelogs, whose compaction would then change the count.
	settings := map[string]*string{"file.delete.delay.ms": new("0"), "min.compaction.lag.ms": new("86400000")}
	for _, topic := range s.erase(append(args, "--dry-run")...).Topics {
		args = append(args, topic.Suggested...)
		s.must(s.admin.AlterConfigs(s.ctx, topic.Topic, settings))
	}
	t.Log(args)
	r := s.erase(slices.Concat(args, []string{"--dismiss", "shop.public.products", "--yes", "--wait"})...)
	if left := s.count("", "public-"); r.State != client.EraseComplete || !r.Searched || left != public {
		t.Fatalf("the request is %s, and has left %d of %d other records: %v", r.State, left, public, r.Blocked)
	}

	// Restored state would add the old notes to the results for these rows.
	s.sql("insert into orders values (4, 42, 42, 'new-order'); insert into payments values (8, 42, 'new-payment')")
	stop = s.java("../debezium/Shop.java", s.addr, t.TempDir())
	for _, output := range []string{"shop-windows", "shop-sessions", "shop-paid"} {
		s.awaitCount(output, "new-order", 1)
	}
	stop()
	s.wantErased(dir)
}

// wantErased stops the node, and checks that no record or file below dir holds a private note.
func (s shop) wantErased(dir string) {
	if n := s.count("", "private-"); n > 0 {
		s.Errorf("%d records hold erased customers", n)
	}
	s.must(s.node.Stop(s.ctx))
	s.must(filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(name)
		if bytes.Contains(content, []byte("private-")) {
			s.Errorf("%s holds an erased customer", name)
		}
		return err
	}))
}
