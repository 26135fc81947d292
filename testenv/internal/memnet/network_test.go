package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

const address = "127.0.0.1:9092"

// connect returns the two ends of a connection from host a to host b, and b.
func connect(t *testing.T, n *Network) (here, there net.Conn, b *Host) {
	t.Helper()
	b = n.Host("b")
	l, err := b.Listen(t.Context(), address)
	if err == nil {
		here, err = n.Host("a").Dial(t.Context(), address)
	}
	if err == nil {
		there, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	return here, there, b
}

func TestCutDelaysDataAndTheEndOfTheStream(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New(nil)
		here, there, _ := connect(t, n)
		time.AfterFunc(time.Second, n.Cut("b", "a"))
		time.AfterFunc(time.Minute, n.Cut("a", Everyone))
		here.Write([]byte("one "))
		here.Write([]byte("two"))
		here.Close()
		began := time.Now()
		if got, err := io.ReadAll(there); string(got) != "one two" || err != nil || time.Since(began) != time.Minute {
			t.Errorf("read %q, %v after %s", got, err, time.Since(began))
		}
	})
}

func TestLatencyAndDeadlines(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		here, there, _ := connect(t, New(func() time.Duration { return time.Second }))
		began, b := time.Now(), make([]byte, 1)
		here.Write(b)
		there.SetReadDeadline(began.Add(time.Millisecond))
		if _, err := there.Read(b); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("before the data is due: %v", err)
		}
		there.SetReadDeadline(time.Time{})
		if _, err := there.Read(b); err != nil || time.Since(began) != time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

func TestClosedHostRefusesUnlessItIsCutOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New(nil)
		here, _, b := connect(t, n)
		b.Close()
		if _, err := here.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("read: %v", err)
		}
		if _, err := n.Host("a").Dial(t.Context(), address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial: %v", err)
		}
		heal := n.Cut("b", Everyone)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := n.Host("a").Dial(ctx, address); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("dial across a cut: %v", err)
		}
		heal()
		connect(t, n) // the address is free again
	})
}
