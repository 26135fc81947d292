// Package author creates, builds, tests and benchmarks policy projects. It needs no running node.
//
// A project is a directory with source code in one language, a manifest and test cases:
//
//	policy.json   the manifest, which the build embeds in the module
//	main.go       or Cargo.toml, policy.rs, policy.c, policy.ts
//	sdk           the SDK as a dependency, in Go and Rust
//	cases/*.yaml  inputs and expected decisions
//	NAME.wasm     the built module
package author
