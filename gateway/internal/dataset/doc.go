// Package dataset implements data sets: immutable sets of record keys, which policies and
// erase requests look keys up in. A set from [ParseValues] also has a short value for each key, in clear.
//
// [Parse] reads a file with one key per line, and a [Store] keeps the resulting [Set] beside the
// policy modules. A set holds salted hashes, so neither its memory nor its stored form
// (docs/internals/format/data-sets.md) contains a key. No error of this package quotes its input.
package dataset
