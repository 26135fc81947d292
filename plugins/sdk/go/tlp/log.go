package tlp

import "unsafe"

// Level is the severity of a log line.
type Level uint32

// The levels.
const (
	Trace Level = 1 + iota
	Debug
	Info
	Warn
	Error
)

// Log writes a line to the node's log. Standard output is logged too.
func Log(level Level, text string) {
	hostLog(uint32(level), unsafe.Pointer(unsafe.StringData(text)), uint32(len(text)))
}

// Count adds to a counter that the manifest names.
func Count(metric int, n int64) { hostMetric(uint32(metric), uint32(n), uint32(n>>32)) }
