// Package author is what authors of policies do on their own machine: make a project,
// build its module, try it with cases and measure it. No node is needed for any of it.
//
// A project is a folder with the source in one language, a manifest and cases:
//
//	policy.json       the manifest, which a build puts into the module
//	main.go           or Cargo.toml, policy.rs, policy.c, policy.ts
//	cases/*.yaml      partitions, and what the policy is to say about them
//	NAME.wasm         what was built
package author
