package main

import (
	"io/fs"
	"time"

	"golang.org/x/sys/windows"
)

const (
	localPOSIX    = false
	localTimeUnit = 100 * time.Nanosecond

	homeVariable         = "USERPROFILE"
	errConnectionRefused = windows.WSAECONNREFUSED
)

// permissionsOf applies the usual umask, because Go reports every writable file as 0666 here.
func permissionsOf(info fs.FileInfo) fs.FileMode { return info.Mode().Perm() &^ 0o022 }

func touchSymlink(string, time.Time) error { return nil }
