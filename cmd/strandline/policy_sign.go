package main

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/policies"
)

func policySignCommand() *cobra.Command {
	var keyFile string
	cmd := &cobra.Command{
		Use:   "sign FILE --key KEY",
		Short: "Sign a policy module (runs locally)",
		Long: `Writes the signature to FILE.sig, where "policy push FILE" finds it, and prints the public
key for policies.keys. KEY is an Ed25519 private key in PEM format:

  openssl genpkey -algorithm ed25519 -out policies.pem`,
		Example: "  strandline policy sign keep.wasm --key policies.pem",
		Args:    exactly("the module file"),
		RunE: func(c *cobra.Command, args []string) error {
			module, err := readModule(args[0])
			if err != nil {
				return err
			}
			key, err := readKey(keyFile)
			if err != nil {
				return usageError{err}
			}
			public, err := x509.MarshalPKIXPublicKey(key.Public())
			if err != nil {
				return err
			}
			if err := os.WriteFile(args[0]+".sig", []byte(policies.Sign(key, module)+"\n"), 0o644); err != nil {
				return err
			}
			_, err = human.Fprintf(c.OutOrStdout(), "signed %s\npublic key to add to each node's policies.keys: %s\n", args[0], base64.StdEncoding.EncodeToString(public))
			return err
		},
	}
	cmd.Flags().StringVar(&keyFile, "key", "", "private key file (PEM)")
	return cmd
}

func readKey(name string) (ed25519.PrivateKey, error) {
	if name == "" {
		return nil, errors.New("missing --key FILE")
	}
	raw, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(raw)
	if block == nil {
		return nil, fmt.Errorf("%s is not a PEM file; create a key with `openssl genpkey -algorithm ed25519`", name)
	}
	if block.Type == "ENCRYPTED PRIVATE KEY" {
		return nil, fmt.Errorf("%s is encrypted with a passphrase; decrypt it with `openssl pkey -in FILE`", name)
	}
	if block.Type == "OPENSSH PRIVATE KEY" {
		return nil, fmt.Errorf("%s is in OpenSSH's format; create a key with `openssl genpkey -algorithm ed25519`", name)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, ok := parsed.(ed25519.PrivateKey)
	if err != nil || !ok {
		return nil, fmt.Errorf("%s is not an Ed25519 private key; create one with `openssl genpkey -algorithm ed25519`", name)
	}
	return key, nil
}
