// Package released tests compatibility with the released version, whose commit is named in
// .ci/released: its commands, flags, settings, routes, JSON fields and metrics still exist,
// and the data that it wrote opens in place and rebuilds.
//
// The files in testdata were written by the release, through testdata/generate. Never
// regenerate or edit them to make a test pass.
package released
