//go:build !linux

package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

func (a *app) mountCommand() *cobra.Command  { return linuxOnly("mount") }
func (a *app) umountCommand() *cobra.Command { return linuxOnly("umount") }
func (a *app) warmupCommand() *cobra.Command { return linuxOnly("warmup") }
func (a *app) csiCommand() *cobra.Command    { return linuxOnly("csi") }

func linuxOnly(name string) *cobra.Command {
	return &cobra.Command{
		Use:                name,
		Short:              "Available only on Linux",
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return cli.Advise(errors.New("the mount is available only on Linux"), "'bucketdb sync' and 'bucketdb cp' copy files here.")
		},
	}
}

// Only Linux runs this program as a mount helper.

func setHomeForMountHelper(string)                       {}
func fromMount(_ *cobra.Command, args []string) []string { return args }
func fromUmount(argv []string) []string                  { return argv[1:] }
