package gateway

import (
	"fmt"
	"os"
	"strings"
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

func TestVariableInAPathIsRefusedUnlessThatNameExists(t *testing.T) {
	etc := t.TempDir()
	t.Chdir(t.TempDir())
	if err := os.Mkdir(etc+"/$OLD", 0o700); err != nil {
		t.Fatal(err)
	}
	for setting, refused := range map[string]string{
		"data_dir: $HOME/data":                "$HOME",
		"data_dir: " + etc + "/node-${ID:-1}": "${ID:-1}",
		"data_dir: $OLD/$(POD_NAME)":          "$(POD_NAME)",
		"bucket: dir:$HOME":                   "$HOME",
		"data_dir: $OLD/data":                 "",
		"data_dir: " + etc + "/$OLD":          "",
		"data_dir: share$/5$":                 "",
	} {
		if err := os.WriteFile(etc+"/c.yaml", []byte(setting), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Load(Sources{File: etc + "/c.yaml"})
		if refused == "" && err != nil || refused != "" && !strings.Contains(fmt.Sprint(err), refused+" is not expanded") {
			t.Errorf("%s: %v", setting, err)
		}
	}
}
