//go:build linux

package keeper

import (
	"os"
	"strings"
)

// ScoreEnv has the OOM score adjustment of the first process that has called ExemptFromOOMKills.
const ScoreEnv = "BUCKETDB_INTERNAL_OOM_SCORE_ADJ"

const scoreFile = "/proc/self/oom_score_adj"

// ExemptFromOOMKills keeps the kernel from killing this process for lack of memory. Being small is not
// enough: the kernel may choose a second victim before a killed worker's memory is free. Workers among
// its descendants are not exempt. It needs CAP_SYS_RESOURCE.
func ExemptFromOOMKills() error {
	score, err := os.ReadFile(scoreFile)
	if err == nil {
		err = os.WriteFile(scoreFile, []byte("-1000"), 0)
	}
	if err == nil && os.Getenv(ScoreEnv) == "" {
		err = os.Setenv(ScoreEnv, strings.TrimSpace(string(score)))
	}
	return err
}

// endExemption gives a worker the score that it would have inherited without ExemptFromOOMKills.
func endExemption() {
	if score := os.Getenv(ScoreEnv); score != "" {
		_ = os.WriteFile(scoreFile, []byte(score), 0) // any process may raise its own
	}
}
