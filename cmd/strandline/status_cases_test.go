package main

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	wait "github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/issuer"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// conditionCase causes a condition on a single node. The simulation and package multinode have those of a cluster.
type conditionCase struct {
	code, variant string
	says          string // a part of its cause
	fails         bool   // it fails the check
	statusOnly    bool   // /readyz and the metric lack it
	cause         func(*patient)
	outside       func(*patient) // applies the part of the remedy that the advice leaves to the operator
	acceptsLoss   bool           // the operator also runs the steps that accept a loss
	records       string         // of the topic orders afterwards, if some were lost
}

func conditionCases() []conditionCase {
	return slices.Concat(
		lossCases(), takeOverCases(), diskCases(), bucketCases(), cleanupCases(), requestCases(), fileCases())
}

func lossCases() []conditionCase {
	loseRecords := func(p *patient) {
		p.do("topic config orders --set local.retention.bytes=1", "topic retain orders")
		p.lose("topics/")
		p.rejected(1, "unreadable", "verify")
	}
	loseTrash := func(finder string) func(*patient) {
		return func(p *patient) {
			before := p.bucket.Keys("topics/")
			p.do("topic create old")
			p.write("old", "x\n")
			p.do("topic purge old --yes")
			trash := slices.DeleteFunc(p.bucket.Keys("topics/"), func(k string) bool { return slices.Contains(before, k) })
			p.check(p.bucket.Delete(p.t.Context(), trash...))
			p.rejected(1, "the trash has lost", finder)
			p.do("verify orders") // another topic's result must not hide the loss
		}
	}
	return []conditionCase{
		{code: "records-unreadable", says: "offsets [0,2) of orders-0", fails: true, cause: func(p *patient) {
			p.backup = p.backUp(p.t)
			loseRecords(p)
		}},
		{
			code: "records-unreadable", variant: " without a backup", fails: true, cause: loseRecords,
			acceptsLoss: true, records: "c\nd\n",
		},
		{code: "policy-lost", says: "has lost the", fails: true, cause: func(p *patient) {
			p.must("policy", "push", moodyFile(p.t, "1", "by rule"))
			p.do("topic create judged --set strandline.retention.policy=moody")
			p.backup = p.backUp(p.t)
			p.lose("policies/")
			p.rejected(1, "missing", "verify", "judged")
		}},
		{code: "trash-lost", says: "old-0", fails: true, cause: loseTrash("verify"), acceptsLoss: true},
		{code: "trash-lost", variant: " in a sweep", fails: true, cause: loseTrash("sweep"), acceptsLoss: true},
		{code: "trash-lost", variant: " before a restart", fails: true, acceptsLoss: true, cause: func(p *patient) {
			loseTrash("sweep")(p)
			p.restart()
		}},
		{code: "trash-lost", variant: " with a backup", fails: true, cause: func(p *patient) {
			before := p.bucket.Keys("topics/")
			p.do("topic create old")
			p.write("old", "x\n")
			p.do("topic purge old --yes")
			p.backup = p.backUp(p.t)
			trash := slices.DeleteFunc(p.bucket.Keys("topics/"), func(k string) bool { return slices.Contains(before, k) })
			p.check(p.bucket.Delete(p.t.Context(), trash...))
			p.rejected(1, "the trash has lost", "verify")
		}},
		{code: "objects-missing", says: "1 segment missing", cause: func(p *patient) {
			p.lose("topics/")
			p.do("sweep")
		}, outside: func(p *patient) {
			p.ahead.Add(int64(25 * time.Hour)) // the node warns for a day after it has repaired a segment
		}},
	}
}

// attempt sends a record that may fail, without waiting for the client's retries.
func (p *patient) attempt(r *kgo.Record, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(p.node.KafkaAddr()))...)
	p.check(err)
	p.t.Cleanup(cl.Close)
	if r != nil {
		cl.Produce(p.t.Context(), r, nil)
	}
	return cl
}

// begin runs a request that may hang until the fault ends.
func (p *patient) begin(request func(context.Context)) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		request(p.t.Context())
	}()
	p.t.Cleanup(func() { <-done })
}

func diskCases() []conditionCase {
	var resume func()
	return []conditionCase{
		{
			code: "disk-unresponsive", says: "unresponsive since", outside: func(*patient) { resume() },
			cause: func(p *patient) {
				hang := make(chan struct{})
				resume = sync.OnceFunc(func() { close(hang) })
				p.t.Cleanup(resume)
				hits := p.faulty.Add(fsys.Fault{Kinds: fsys.OpFree, Sticky: true, Hold: hang})
				wait.True(p.t, "a check of the disk", func() bool { return hits() > 0 })
				p.ahead.Add(int64(time.Minute))
			},
		},
		{
			code: "data-directory-missing", says: ".lock", fails: true,
			cause:   func(p *patient) { p.check(p.disk.Remove("/data/.lock")) },
			outside: (*patient).restart,
		},
		{
			code: "disk-full", says: "the disk is full", fails: true, outside: (*patient).heal,
			cause: func(p *patient) {
				p.do("topic create full --set remote.storage.enable=false")
				p.disk.SetCapacity(1)
				p.attempt(&kgo.Record{Topic: "full"})
			},
		},
		{
			code: "disk-failed", says: "input/output error", fails: true, outside: (*patient).heal,
			cause: func(p *patient) {
				p.do("topic create other --set strandline.undo.ms=0")
				p.write("other", "x\n")
				p.restart() // the checkpoint now has that record, so a purge must lower it
				p.faulty.Add(fsys.Fault{Name: "offset-checkpoint", Sticky: true, Err: syscall.EIO})
				api := p.admin
				p.begin(func(context.Context) { _, _ = run(p.t, "topic", "purge", "other", "--yes", "--admin", api) })
			},
		},
		{
			code: "partition-offline", says: "input/output error", fails: true, outside: (*patient).heal,
			cause: func(p *patient) {
				p.stop()
				p.faulty.Add(fsys.Fault{Name: ".log", Sticky: true, Err: syscall.EIO})
				p.start()
			},
		},
		{
			code: "database-failed", fails: true,
			cause: func(p *patient) {
				p.faulty.Add(fsys.Fault{Name: "control.db", Sticky: true, Err: syscall.EIO})
				p.run("topic", "create", "other")
			},
			outside: func(p *patient) {
				p.heal()
				p.restart()
			},
		},
		{
			code: "clock-wrong", says: "clock",
			cause: func(p *patient) {
				p.bucket.SetClock(func() time.Time { return time.Now().Add(time.Hour) })
				p.restart()
			},
			outside: func(p *patient) {
				p.bucket.SetClock(p.now)
				p.restart() // instead of waiting a minute for the next comparison
			},
		},
	}
}

func (p *patient) deny(ops memory.Op, key string) {
	p.bucket.Add(memory.Fault{Ops: ops, Key: key, Sticky: true, Err: remote.ErrDenied})
}

// changeTopic changes a setting, which also reads the claim sooner than the periodic check would.
func (p *patient) changeTopic(digit string) {
	api := p.api()
	p.begin(func(ctx context.Context) {
		_ = api.AlterConfigs(ctx, "orders", map[string]*string{"delete.retention.ms": new(digit + "00000000")})
	})
}

func bucketCases() []conditionCase {
	return []conditionCase{
		{code: "bucket-unavailable", says: "denied", cause: func(p *patient) {
			p.deny(memory.OpRead, "cluster/claim")
			p.changeTopic("1")
		}, outside: func(p *patient) {
			p.heal()
			p.changeTopic("2")
		}},
		{code: "node-fenced", says: "was replaced", fails: true, cause: func(p *patient) {
			other, err := gateway.Start(p.t.Context(), p.config,
				gateway.Deps{FS: p.disk.KillCopy(), Bucket: p.bucket, TakeOver: true})
			p.check(err)
			p.changeTopic("1")
			fenced := p.node
			p.node = other
			p.t.Cleanup(func() { _ = fenced.Stop(context.WithoutCancel(p.t.Context())) })
		}, outside: func(p *patient) { p.admin = p.node.AdminAddr() }},
		{
			code: "node-fenced", variant: " by the loss of the bucket", says: "the bucket is gone", fails: true,
			cause: func(p *patient) {
				whole := p.bucket.Clone()
				p.lose("")
				p.changeTopic("1")
				var found *client.Condition
				wait.True(p.t, "the fence", func() bool {
					found, _ = p.condition("node-fenced")
					return found != nil
				})
				if last := found.Next[len(found.Next)-1]; last.Command != "strandline recover --backup BACKUP" {
					p.t.Errorf("the last step is %+v", last)
				}
				p.bucket = whole
			},
			outside: func(p *patient) {
				p.stop()
				_, err := gateway.Recover(p.t.Context(), p.config, gateway.RecoverDeps{FS: p.faulty, Bucket: p.bucket})
				p.check(err)
				p.start()
			},
		},
		{code: "wal-blocked", says: "WAL", fails: true, outside: (*patient).heal, cause: func(p *patient) {
			p.do("topic create first --set diskless.enable=true")
			p.deny(memory.OpPut, "wal/")
			p.attempt(&kgo.Record{Topic: "first"})
		}},
		{code: "uploads-failing", says: "orders-0", cause: func(p *patient) {
			p.deny(memory.OpPut, "topics/")
			p.check(p.api().Roll(p.t.Context(), "orders", 0))
			if p.api().Copy(p.t.Context(), "orders", 0, true) == nil {
				p.t.Fatal("the upload succeeded")
			}
			p.ahead.Add(int64(3 * time.Minute))
		}, outside: func(p *patient) {
			p.heal()
			p.check(p.api().Copy(p.t.Context(), "orders", 0, true))
		}},
		{code: "uploads-late", says: "orders", statusOnly: true, cause: func(p *patient) {
			p.do("topic config orders --set remote.log.copy.disable=true")
			p.check(p.api().Roll(p.t.Context(), "orders", 0))
			p.ahead.Add(int64(2 * time.Hour))
		}, outside: func(p *patient) { p.do("topic config orders --set remote.log.copy.disable=false") }},
		{code: "metadata-not-backed-up", says: "denied", outside: (*patient).heal, cause: func(p *patient) {
			p.deny(memory.OpPut, "cluster/")
			p.changeTopic("1")
		}},
		{code: "sweep-incomplete", says: "denied", outside: (*patient).heal, cause: func(p *patient) {
			p.deny(memory.OpList, "topics/")
			p.rejected(1, "", "sweep")
		}},
		{code: "deletion-pending", says: "deleted topic old", outside: (*patient).heal, cause: func(p *patient) {
			p.do("topic create old")
			p.write("old", "x\n")
			p.deny(memory.OpPut, "topics/")
			p.check(p.api().DeleteTopic(p.t.Context(), "old"))
			p.ahead.Add(int64(3 * time.Minute))
		}},
	}
}

func cleanupCases() []conditionCase {
	return []conditionCase{
		{code: "deletion-suspended", says: "inherited", acceptsLoss: true, cause: func(p *patient) {
			p.config.Topics.Defaults = map[string]string{"retention.ms": "-1"}
			p.restart()
			p.do("topic create inherited")
			p.stop()
			p.config.Topics.Defaults = nil
			p.useDisk(mem.New())
			_, err := gateway.Rebuild(p.t.Context(), p.config, gateway.RebuildDeps{FS: p.disk, Bucket: p.bucket})
			p.check(err)
			p.start()
		}},
		{code: "retention-policy-failing", says: "orders-0", acceptsLoss: true, cause: func(p *patient) {
			p.must("policy", "push", moodyFile(p.t, "1", "by rule"))
			p.do(`topic config orders --set strandline.retention.policy=moody `+
				`--set strandline.retention.policy.config={"do":"k"}`,
				`topic config orders --yes --set strandline.retention.policy.config={"do":"t"}`)
			p.rejected(1, "E_TRAP", "topic", "retain", "orders")
		}},
		{code: "compaction-failing", says: "E_TRAP", cause: func(p *patient) {
			p.do("topic create c --set cleanup.policy=compact --set min.cleanable.dirty.ratio=1")
			p.writeKeys(0, "!")
			p.must("policy", "push", faultyPolicyFile(p.t))
			p.do("policy activate c faulty --yes")
			p.rejected(1, "E_TRAP", "topic", "compact", "c")
		}, outside: func(p *patient) { p.do("policy deactivate c") }},
		{code: "policy-overdue", says: "held-0", cause: func(p *patient) {
			p.do("topic create held --set strandline.legal.hold=true",
				"policy activate held --yes --uncompacted --rules "+tempFile(p.t, "r.yaml", "- drop: key == 'x'"),
				"policy status --check")
			p.ahead.Add(int64(25 * time.Hour))
			p.rejected(1, "overdue", "policy", "status", "--check")
		}, outside: func(p *patient) { p.do("policy deactivate held") }},
		{code: "future-timestamps", says: "early-0", acceptsLoss: true, cause: func(p *patient) {
			p.do("topic create early --set retention.ms=1000 --set message.timestamp.after.max.ms=9000000000000")
			r := &kgo.Record{Topic: "early", Timestamp: time.Now().AddDate(10, 0, 0)}
			p.check(p.attempt(nil).ProduceSync(p.t.Context(), r).FirstErr())
			p.upload("early")
			p.do("topic retain early")
		}},
	}
}

func (p *patient) openTransaction(topic string) {
	cl := p.attempt(nil, kgo.TransactionalID("stuck"), kgo.TransactionTimeout(15*time.Minute))
	p.check(errors.Join(cl.BeginTransaction(), cl.ProduceSync(p.t.Context(), &kgo.Record{Topic: topic}).FirstErr()))
}

func requestCases() []conditionCase {
	return []conditionCase{
		{code: "transaction-stalled", says: `"stuck"`, acceptsLoss: true, cause: func(p *patient) {
			p.openTransaction("orders")
			p.ahead.Add(int64(2 * time.Minute))
		}},
		{code: "switch-blocked", says: "outlasted the drain", statusOnly: true, cause: func(p *patient) {
			p.do("topic create busy")
			p.openTransaction("busy")
			p.run("topic", "switch", "busy", "--drain", "1ms")
		}},
		{code: "erase-blocked", says: "legal hold", statusOnly: true, cause: func(p *patient) {
			p.do("topic create people")
			p.with("ana:x\n").must("topic", "produce", "people", "--key-separator", ":")
			p.deny(memory.OpPut, "topics/")
			p.do("topic erase people --yes --keys-file "+tempFile(p.t, "keys", "ana\n"),
				"topic config people --set strandline.legal.hold=true")
			p.heal()
		}, outside: func(p *patient) { p.do("topic config people --yes --set strandline.legal.hold=false") }},
		{code: "erase-reverted", says: "can be back in topic orders", statusOnly: true, cause: func(p *patient) {
			target := memory.New()
			copier := backup.NewCopier(p.bucket, target, backup.Options{})
			_, err := copier.Round(p.t.Context())
			copier.Close()
			p.check(err)
			p.do("topic erase orders --yes --wait --key-prefix ana")
			p.stop()
			_, err = gateway.Rebuild(p.t.Context(), p.config, gateway.RebuildDeps{
				FS: p.faulty, Bucket: target, InPlace: true, Promote: true, KeepDatabase: true,
			})
			p.check(err)
			p.bucket = target
			p.start()
		}},
		{code: "restore-blocked", says: "old", statusOnly: true, outside: (*patient).heal, cause: func(p *patient) {
			p.do("topic create old")
			p.write("old", "x\n")
			p.do("topic purge old --yes")
			p.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: ".log", Sticky: true, Err: remote.ErrUnavailable})
			address := p.admin
			p.begin(func(ctx context.Context) {
				c := root()
				c.SetArgs([]string{"topic", "restore", "old", "--as", "back", "--admin", address})
				c.SetOut(io.Discard)
				c.SetErr(io.Discard)
				_ = c.ExecuteContext(ctx)
			})
		}},
	}
}

// certify gives the Kafka listener a certificate that is valid for some time.
func (p *patient) certify(valid time.Duration) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	p.check(err)
	template := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(valid)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	p.check(err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	p.check(err)
	files := &p.config.Kafka.TLS
	if files.CertFile == "" {
		files.CertFile, files.KeyFile = filepath.Join(p.t.TempDir(), "cert"), filepath.Join(p.t.TempDir(), "key")
	}
	p.check(os.WriteFile(files.CertFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600))
	p.check(os.WriteFile(files.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
}

func fileCases() []conditionCase {
	const year = 365 * 24 * time.Hour
	renew := func(p *patient) {
		p.certify(year)
		wait.Success(p.t, "the reload", p.node.Reload)
	}
	var issuerDown atomic.Bool
	return []conditionCase{
		{code: "certificate-expiring", says: "is valid only until", outside: renew, cause: func(p *patient) {
			p.certify(24 * time.Hour)
			p.restart()
		}},
		{code: "reload-failed", says: "listener main", outside: renew, cause: func(p *patient) {
			p.certify(year)
			p.restart()
			p.check(os.WriteFile(p.config.Kafka.TLS.KeyFile, []byte("not a key"), 0o600))
			_ = p.node.Reload() // a periodic reload may have reported the error first
		}},
		{code: "issuer-unreachable", says: "OAuth issuer", cause: func(p *patient) {
			keys := issuer.New(p.t)
			issuerDown.Store(true)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if issuerDown.Load() {
					w.WriteHeader(http.StatusBadGateway)
					return
				}
				keys.ServeHTTP(w, r)
			}))
			p.t.Cleanup(server.Close)
			keys.URL = server.URL
			p.config.OAuth.Issuer, p.config.OAuth.Audience = server.URL, "kafka"
			p.restart()
		}, outside: func(p *patient) {
			issuerDown.Store(false)
			p.restart() // instead of waiting for the next attempt
		}},
	}
}
