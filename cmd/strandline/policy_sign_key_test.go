package main

import (
	"encoding/pem"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestSigningKeyInAnotherFormIsExplained(t *testing.T) {
	file := t.TempDir() + "/key"
	for kind, want := range map[string]string{"ENCRYPTED PRIVATE KEY": "passphrase", "OPENSSH PRIVATE KEY": "OpenSSH"} {
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: []byte("x")}), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readKey(file); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", kind, err)
		}
	}
}
