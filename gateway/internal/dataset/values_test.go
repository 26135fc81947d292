package dataset

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/remote"
)

const goldenRows = "a\t30\n\né\ta b\na\t30\n"

func TestGoldenWithValues(t *testing.T) {
	golden, err := os.ReadFile("testdata/version-2")
	if err != nil {
		t.Fatal(err)
	}
	s, err := decode(golden)
	if err != nil || s.Len() != 2 {
		t.Fatal(err)
	}
	for key, want := range map[string]string{"a": "30", "é": "a b", "b": "", "": ""} {
		got, found := s.ForPolicy().(plugins.ValuedDataSet).Lookup([]byte(key))
		if string(got) != want || found != (want != "") {
			t.Errorf("%q has %q, %t", key, got, found)
		}
	}
	rows, values, _ := readRows(strings.NewReader(goldenRows), Text, &s.salt)
	if again, err := buildValued(&s.salt, rows, values); err != nil || !bytes.Equal(again.stored, golden) {
		t.Errorf("the stored form has changed: %v", err)
	}
	if _, valued := Of([]byte("a")).ForPolicy().(plugins.ValuedDataSet); valued {
		t.Error("a set of keys has values")
	}
}

func TestParseValuesRejectsDoubtfulRows(t *testing.T) {
	for file, want := range map[string]string{
		"a\t1\nsecret\n": "line 2 needs a key, a tab and a value", "secret\t\n": "line 1 needs", "\t1": "line 1 needs",
		"secret\t1\t2": "contains a tab", "secret\t 1": "begins or ends", "secret\t\xff": "not UTF-8", "\n": "no keys",
		"secret\t" + strings.Repeat("x", 256): "more than 255 bytes", "secret\t1\nb\t1\nsecret\t2": "lines 1 and 3",
	} {
		_, err := ParseValues(strings.NewReader(file), Text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want %s", file, err, want)
		}
	}
}

// FuzzValues reads its input as a file, and as what follows the hashes of a stored set.
func FuzzValues(f *testing.F) {
	f.Add([]byte(goldenRows))
	f.Add([]byte("\x00\x00\x00\x01\x00\x00\x00\x02ab"))
	f.Fuzz(func(t *testing.T, content []byte) {
		if s, err := ParseValues(bytes.NewReader(content), Text); err == nil {
			if _, err := decode(s.stored); err != nil {
				t.Error(err)
			}
		}
		stored := Of([]byte("a"), []byte("b")).stored
		stored = append(stored[:len(stored)-crcSize], content...)
		binary.BigEndian.PutUint16(stored[versionAt:], valuedVersion)
		if s, err := decode(binary.BigEndian.AppendUint32(stored, remote.CRC32C(stored))); err == nil {
			for _, key := range []string{"a", "b"} {
				if value, _ := (Valued{s}).Lookup([]byte(key)); len(value) == 0 {
					t.Errorf("%s has no value", key)
				}
			}
		}
	})
}
