package main

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/transport"
)

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version, the commit, the supported protocol versions and the format revision",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			commit := strings.TrimSpace(stamped("vcs.revision") + " " + stamped("vcs.time"))
			if commit == "" {
				commit = "unknown: not recorded in this build"
			}
			if stamped("vcs.modified") == "true" {
				commit += ", with local changes"
			}
			_, err := fmt.Fprintf(a.io.out, "bucketdb %s\ncommit   %s\nprotocol %d; compatible with nodes of protocol %d to %d\nrevision %d of its formats\nbuilt by %s for %s/%s\n",
				formats.Release, commit, transport.MaxVersion, transport.MinVersion, transport.MaxVersion, formats.Revision, runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		},
	}
}

// stamped is a setting of the build; "" when the binary has none of that name.
func stamped(key string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == key {
				return s.Value
			}
		}
	}
	return ""
}
