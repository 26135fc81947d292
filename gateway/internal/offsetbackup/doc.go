// Package offsetbackup copies the committed offsets of groups to the bucket, so that after a rebuild a
// group may read records again but skips none.
package offsetbackup
