//go:build !unix

package gateway

import "errors"

// OpenFileLimit returns errors.ErrUnsupported on this platform.
func OpenFileLimit() (uint64, error) { return 0, errors.ErrUnsupported }
