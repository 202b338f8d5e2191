//go:build !unix

package api

// canPeek says that nothingToRead does not work here.
const canPeek = false

func nothingToRead(uintptr) bool { return false }
