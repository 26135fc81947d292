package broker

// LogDir describes the data directory for DescribeLogDirs.
type LogDir struct {
	Path        string
	Free, Total int64  // bytes on its disk; zero before the first check
	Err         error  // why the disk is offline with all of its partitions
	Bucket      string // Options.Bucket
}

// LogDir describes the node's data directory.
func (b *Broker) LogDir() LogDir {
	space := b.o.Disk.Room()
	return LogDir{Path: b.o.DataDir, Free: space.Free, Total: space.Total, Err: b.o.Disk.Failed(), Bucket: b.o.Bucket}
}
