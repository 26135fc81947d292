// Package garbage deletes the objects that no partition needs: the segments of deleted topics and purged
// histories, orphaned objects and stale multipart uploads. Each deletion needs the guard's permission.
// The sweep for orphans also finds the objects that the bucket has lost.
package garbage
