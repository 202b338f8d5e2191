//go:build !unix

package service

import "io/fs"

// ownerOf returns no IDs, because files have none here.
func ownerOf(fs.FileInfo) (uid, gid string) { return "", "" }
