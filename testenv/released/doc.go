// Package released tests compatibility with the releases, whose commits are named in .ci/released.
// Their commands, flags, settings, routes, JSON fields and metrics still exist, and the data that they
// wrote opens in place and rebuilds. They in turn refuse data of a later format level.
//
// The files in testdata/VERSION were written by that release, through testdata/generate. Never
// regenerate or edit them to make a test pass.
package released
