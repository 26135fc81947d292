package tlp

import "unsafe"

//go:wasmimport tlp log
func hostLog(level uint32, text unsafe.Pointer, size uint32)

//go:wasmimport tlp metric
func hostMetric(id, low, high uint32)

//go:wasmimport tlp replace_value
func hostReplaceValue(record uint32, value unsafe.Pointer, size uint32)

//go:wasmimport tlp replace_headers
func hostReplaceHeaders(record uint32, headers unsafe.Pointer, size uint32)

//go:wasmimport tlp in_dataset
func hostInDataSet(key unsafe.Pointer, size uint32) uint32

//go:wasmimport tlp edit_field
func hostEditField(record, field, operation uint32, content unsafe.Pointer, size uint32)

//go:wasmimport tlp lookup
func hostLookup(key unsafe.Pointer, size uint32, value unsafe.Pointer, capacity uint32) int32

//go:wasmimport tlp valid_until
func hostValidUntil(low, high uint32)
