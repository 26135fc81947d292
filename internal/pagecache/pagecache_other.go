//go:build !linux

package pagecache

func startWrite(int, int64, int64) error { return nil }

func writeAndDrop(int, int64, int64) error { return nil }

func drop(int, int64, int64) error { return nil }

func wouldWait(int) bool { return false }
