//go:build !unix

package importer

func locked(string) bool { return false }
