// Package abi encodes the input and decodes the output of WebAssembly policies. The format is "tlp"
// (tiered log policy) version 1, described in docs/internals/format/policy-abi.md. The vectors directory has
// examples for SDK authors.
//
// The package does no I/O and is independent of the engine. It treats output as untrusted.
package abi
