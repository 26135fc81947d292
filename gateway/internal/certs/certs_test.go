package certs

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	testcerts "github.com/strandline-io/strandline/testenv/certs"
)

func TestExpiredFilesDoNotReplaceValidOnes(t *testing.T) {
	for _, expired := range []string{"certificate", "authority"} {
		bubble.Test(t, func(t *testing.T) {
			old := testcerts.New(t)
			oldCert, oldKey := old.Issue("old")
			time.Sleep(2 * time.Hour)
			ca := testcerts.New(t)
			cert, key := ca.Issue("valid")
			k, err := Load(Files{CertFile: cert, KeyFile: key, ClientCAFile: ca.File})
			if err != nil {
				t.Fatal(err)
			}
			own, pool := k.Current()
			if expired == "authority" {
				err = os.Rename(old.File, ca.File)
			} else {
				err = errors.Join(os.Rename(oldCert, cert), os.Rename(oldKey, key))
			}
			if err != nil {
				t.Fatal(err)
			}
			_, err = k.Reload()
			nowOwn, nowPool := k.Current()
			if !strings.Contains(fmt.Sprint(err), " expired at ") || nowOwn.Leaf != own.Leaf || nowPool != pool {
				t.Errorf("an expired %s was accepted: %v", expired, err)
			}
		})
	}
}
