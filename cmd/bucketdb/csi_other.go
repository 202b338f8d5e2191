//go:build !linux

package main

import "github.com/spf13/cobra"

func (a *app) csiCommand() *cobra.Command { return linuxOnly("csi") }
