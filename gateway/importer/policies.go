package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// policyCopier copies the modules and data sets that settings name from a bucket to a node.
type policyCopier struct {
	To   *client.Client
	From remote.Bucket
}

// install returns the value that the setting must have on the node.
func (p policyCopier) install(ctx context.Context, setting, value string) (_ string, err error) {
	switch key, signatureKey := backup.PolicyKeys(setting, value); {
	case signatureKey != "":
		_, err = p.pushModule(ctx, value, key, signatureKey)
	case key != "":
		name, _, _ := strings.Cut(value, "@")
		return p.pushDataSet(ctx, key, name)
	}
	return value, err
}

// repair restores what one of the node's settings names from the node's own backup, if it was lost.
func (p policyCopier) repair(ctx context.Context, setting, value string, trusted bool) (lost bool, _ error) {
	key, signatureKey := backup.PolicyKeys(setting, value)
	if signatureKey != "" {
		return p.pushModule(ctx, value, key, signatureKey)
	}
	if key == "" {
		return false, nil
	}
	sets, err := p.To.DataSets(ctx)
	if err != nil || slices.ContainsFunc(sets, func(d client.DataSet) bool { return versionOf(d) == value }) {
		return false, err
	}
	if !trusted { // another history can have given that version to other keys
		return true, errUntrusted
	}
	_, err = p.pushDataSet(ctx, key, value)
	return true, err
}

func versionOf(d client.DataSet) string { return fmt.Sprintf("%s@%d", d.Name, d.Version) }

func (p policyCopier) pushDataSet(ctx context.Context, key, as string) (string, error) {
	stored, err := p.read(ctx, key)
	if err != nil {
		return "", err
	}
	d, err := p.To.PushDataSet(ctx, as, bytes.NewReader(stored), client.StoredEncoding)
	return versionOf(d), err
}

// pushModule does nothing if the node can read the module.
func (p policyCopier) pushModule(ctx context.Context, digest, key, signatureKey string) (lacked bool, _ error) {
	modules, err := p.To.Policies(ctx)
	readable := func(m client.PolicyModule) bool { return m.Digest == digest && m.Error == "" }
	if err != nil || slices.ContainsFunc(modules, readable) {
		return false, err
	}
	module, err := p.read(ctx, key)
	if err != nil {
		return true, err
	}
	signature, err := p.read(ctx, signatureKey)
	if err != nil && !errors.Is(err, remote.ErrNotFound) {
		return true, err
	}
	if _, err = p.To.PushPolicy(ctx, module, string(signature), false); isKind(err, tiers.Conflict) {
		err = permanentError{err}
	}
	return true, err
}

func (p policyCopier) read(ctx context.Context, key string) (content []byte, _ error) {
	_, damage, err := remote.ReadSound(ctx, p.From, key, 1<<30, func(raw []byte) error {
		content = raw
		return nil
	})
	if damage != nil {
		return nil, permanentError{damage}
	}
	return content, err
}
