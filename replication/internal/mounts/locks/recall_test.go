package locks

import (
	"log/slog"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestLossOfALiveMailboxIsLogged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var log sim.Log
		r := newRecalls(slog.New(slog.NewTextHandler(&log, nil)))
		for round := range byte(2) { // the second replaces sessions that have stopped polling
			time.Sleep(time.Minute)
			for i := range maxMailboxes {
				r.notePoll(object.ClientID{round, byte(i), byte(i >> 8)}, time.Second, true)
			}
		}
		early := len(log.Bytes())
		if r.notePoll(object.ClientID{2}, time.Second, true); early > 0 || len(log.Bytes()) == 0 {
			t.Errorf("logged %q, %d bytes of it too early", log.Bytes(), early)
		}
	})
}
