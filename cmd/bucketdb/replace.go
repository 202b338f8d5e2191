package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// storedPart is a part of a stored setting, and the flag that gives it.
type storedPart struct {
	flag  string
	isSet bool
}

// refuseOmitted guards a command that stores a setting as a whole. It fails if the command line
// leaves out a part that is set. The command cannot carry the parts over instead, because a node
// does not show the secrets among them.
func refuseOmitted(c *cobra.Command, setting string, parts ...storedPart) error {
	var omitted []string
	for _, p := range parts {
		if p.isSet && !c.Flags().Changed(p.flag) {
			omitted = append(omitted, "--"+p.flag)
		}
	}
	if len(omitted) == 0 {
		return nil
	}
	return cli.Advise(fmt.Errorf("%s would lose what was set with %s, so nothing was changed", setting, strings.Join(omitted, ", ")),
		"Give those flags again, or add --replace to remove what you omit.")
}
