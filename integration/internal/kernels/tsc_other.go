//go:build !amd64

package main

func readTSC() int64 { panic("options.validate admits only amd64") }
