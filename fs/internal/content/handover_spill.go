package content

import (
	"context"
	"time"
)

// A kill for lack of memory does not free the buffers, so a successor may have almost none to work with. It sends
// them in small steps, and meanwhile adds none.

// reliefWait bounds the time for which writes wait for that, as in an outage.
const reliefWait = 5 * time.Second

// HoldWrites makes writes wait until Spill has ended. It must precede all of them.
func (w *Writer) HoldWrites() {
	w.relieved, w.relieve = context.WithTimeout(w.Ops.Context, reliefWait)
}

// awaitRelief returns at once unless HoldWrites was called.
func (w *Writer) awaitRelief(caller context.Context) {
	if w.relieved != nil && w.relieved.Err() == nil {
		select {
		case <-w.relieved.Done():
		case <-caller.Done():
		}
	}
}

// Spill frees the memory of all files that it need not publish for that, and waits for the attempt. It sends no
// more at a time than it has freed. Appends stay until their timer.
func (w *Writer) Spill() {
	if w.relieve != nil {
		defer w.relieve()
	}
	var jobs []*flushJob
	var freed, sending int64
	await := func() {
		for _, job := range jobs {
			<-job.done
		}
		w.Files.arena.Trim()
		jobs, freed, sending = nil, freed+sending, 0
	}
	for _, fl := range w.Files.All() {
		if job, bytes := w.spillIf(fl, (*File).maySpill); job != nil {
			if jobs, sending = append(jobs, job), sending+bytes; sending >= freed {
				await()
			}
		}
	}
	await()
}
