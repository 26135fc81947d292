package local

// The file cache can close only idle files, so the files in use need limits of their own. Each kind
// of use gets a share of the budget, and a log that finds its share used up uses a slower path:
//
//	1/2  active segments with unsynced bytes; further logs sync in each append
//	1/4  segments in the two files of the commit journal; further logs sync their own segment
//	1/8  those appends, and rolls; further ones wait
//
// The rest is for reads, which hold a file for one system call.

// maxBriefUses limits the threads that block in those appends and rolls.
const maxBriefUses = 1024

// LimitOpenFiles keeps the files that the disk's logs have open at about n. Call it before any log
// is opened.
func (d *Disk) LimitOpenFiles(n int) {
	d.files.limit = min(n, maxOpenFiles)
	d.unsyncedLeft.Store(int64(n / 2))
	d.journal.maxSegments = min(n/8, maxJournalSegments)
	d.briefUses = make(turn, min(max(n/8, 1), maxBriefUses))
}

// mayStayUnsynced reports whether the log may keep its active segment open until a later sync.
func (l *Log) mayStayUnsynced() bool {
	left := &l.o.Disk.unsyncedLeft
	if !l.staysOpen {
		l.staysOpen = left.Add(-1) >= 0
		if !l.staysOpen {
			left.Add(1)
		}
	}
	return l.staysOpen
}

// releaseDirty gives up the handle of the active segment, if the log has it, and its share.
func (l *Log) releaseDirty() {
	if l.dirty != nil {
		l.dirty.release()
		l.dirty = nil
	}
	if l.staysOpen {
		l.o.Disk.unsyncedLeft.Add(1)
		l.staysOpen = false
	}
}
