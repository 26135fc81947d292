//go:build !linux

package pagecache

func startWrite(int, int64, int64) error { return nil }

func writeAndDrop(int, int64, int64) error { return nil }

func drop(int, int64, int64) error { return nil }

func startEvicted(int) bool { return false }
