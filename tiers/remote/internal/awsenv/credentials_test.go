package awsenv

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/strandline-io/strandline/testenv/bubble"
)

func TestRefreshBeforeExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var loads atomic.Int64
		var down atomic.Bool
		c := &Credentials{load: func(context.Context) (aws.Credentials, error) {
			if loads.Add(1); down.Load() {
				return aws.Credentials{}, errors.New("STS is down")
			}
			return aws.Credentials{AccessKeyID: "a", SecretAccessKey: "s", CanExpire: true, Expires: time.Now().Add(time.Hour)}, nil
		}}
		var keys aws.Credentials
		var err error
		for range 180 {
			if keys, err = c.Retrieve(t.Context()); err != nil || time.Until(keys.Expires) < 4*time.Minute {
				t.Fatalf("credentials expire in %s: %v", time.Until(keys.Expires), err)
			}
			time.Sleep(time.Minute)
		}
		if loads.Load() != 4 {
			t.Errorf("%d loads in three hours, want 4", loads.Load())
		}
		down.Store(true)
		for ; !keys.Expired(); time.Sleep(time.Minute) {
			if _, err := c.Retrieve(t.Context()); err != nil {
				t.Fatal("a failed refresh discarded valid credentials:", err)
			}
		}
		if _, err := c.Retrieve(t.Context()); !errors.Is(err, ErrNoCredentials) {
			t.Fatal(err)
		}
	})
}
