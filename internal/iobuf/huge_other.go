//go:build !linux

package iobuf

func useHugePages([]byte) {}
