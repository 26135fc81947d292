package gateway

import (
	"os"
	"testing"
)

func TestLocalPaths(t *testing.T) {
	work, etc := t.TempDir(), t.TempDir()
	t.Chdir(work)
	if err := os.WriteFile(etc+"/c.yaml", []byte("data_dir: d\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		src          Sources
		data, bucket string
	}{
		{Sources{}, work + "/strandline-data/data", "dir:" + work + "/strandline-data/bucket"},
		{Sources{Flags: map[string]string{"data-dir": "d"}}, work + "/d", ""},
		{Sources{Flags: map[string]string{"data-dir": ""}}, "", ""},
		{Sources{Flags: map[string]string{"bucket": "memory:"}}, "", "memory:"},
		{Sources{File: etc + "/c.yaml", Environ: []string{"STRANDLINE_BUCKET=dir:b"}}, etc + "/d", "dir:" + work + "/b"},
	} {
		l, err := Load(c.src)
		if err == nil {
			_, err = l.UseLocalDefaults()
		}
		if err != nil || l.DataDir != c.data || l.Bucket != c.bucket {
			t.Errorf("%+v: data_dir %q, bucket %q, error %v", c.src, l.DataDir, l.Bucket, err)
		}
	}
}
