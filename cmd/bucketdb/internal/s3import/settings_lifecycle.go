package s3import

import (
	"encoding/csv"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// reportRulesToTurnOn prints the command for the lifecycle rules that are enabled at the source, and the same but off here.
func (s *settingsImport) reportRulesToTurnOn() {
	var ids []string
	for _, ours := range s.ours.Lifecycle {
		isOriginal := func(theirs api.LifecycleRule) bool {
			d := bucketsettings.Lifecycle.Compare(bucketsettings.Bucket{Lifecycle: api.LifecycleRules{ours}}, bucketsettings.Bucket{Lifecycle: api.LifecycleRules{theirs}})
			return d.Old == d.New
		}
		// Only in a dry run can a rule lack the ID that a node gives it.
		if ours.ID != "" && slices.ContainsFunc(s.theirs.enabledRules, isOriginal) {
			ids = append(ids, ours.ID)
		}
	}
	if ids != nil {
		s.printAboutBucket("warning", "lifecycle: rules that the source has enabled are off: after the switch, run: bucketdb bucket lifecycle %s --on %s",
			s.target, listArgument(ids))
	}
}

// listArgument returns a list as one word of a shell, for a flag that reads it as CSV.
func listArgument(items []string) string {
	var line strings.Builder
	_ = csv.NewWriter(&line).WriteAll([][]string{items}) // a Builder does not fail
	text := strings.TrimSuffix(line.String(), "\n")
	if cli.OneLine(text) != text {
		return cli.Quote(text)
	}
	return escape.Shell(text)
}
