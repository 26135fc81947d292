//go:build !unix

package doctor

import "io/fs"

func ownerOf(fs.FileInfo) (user int, known bool) { return 0, false }
