package client

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// This file leaves a client's work to a successor. See "An upgrade" in internal/keeper/DESIGN.md.

// retireWait bounds each step of a retirement that the successor can do without.
const retireWait = 2 * time.Second

// Unsent says what a retirement does with the unsent changes of open files.
type Unsent bool

// HandOver leaves them to a successor that can adopt them. FlushFirst suits any successor.
const HandOver, FlushFirst Unsent = true, false

// PrepareToRetire does what it can while calls go on, so that Retire has less to do.
func (c *Client) PrepareToRetire(caller context.Context, unsent Unsent) error {
	ctx, stop := c.Ops.Wait(caller)
	defer stop()
	if err := c.awaitRecovery(ctx); err != nil {
		return fmt.Errorf("it has not finished the work of its predecessor: %w", err)
	}
	short, cancel := context.WithTimeout(ctx, retireWait)
	defer cancel()
	_ = c.references.Renew(short) // the successor may be the one that can reach the cluster
	c.atimes.flush(retireWait)
	return c.store(ctx, unsent)
}

// store commits the queue, whose claims end with this worker, and the files unless they are handed over.
func (c *Client) store(ctx context.Context, unsent Unsent) (err error) {
	if unsent == FlushFirst {
		err = c.Writer.FlushAll(ctx)
	}
	if err == nil {
		err = c.Pipeline.Drain(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot store what programs have written: %w", err)
	}
	return c.opts.Journal.Check()
}

// Retire ends the client, but leaves its session, locks and open files to a successor. It follows
// PrepareToRetire, and no call may be in progress. After an error the client goes on.
func (c *Client) Retire(caller context.Context, unsent Unsent) error {
	ctx, stop := c.Ops.Wait(caller)
	defer stop()
	if err := c.locks.Settle(ctx); err != nil {
		return fmt.Errorf("cannot finish the requests for locks: %w", err)
	}
	resume, err := c.Writer.Pause(ctx)
	if err != nil {
		err = fmt.Errorf("cannot finish the flushes in progress: %w", err)
	} else if err = c.store(ctx, unsent); err == nil && c.discarding.Load() > 0 {
		err = errors.New("it has just lost its locks, and is discarding changes; try again")
	}
	if err != nil {
		resume()
		return err
	}
	short, cancel := context.WithTimeout(ctx, retireWait)
	defer cancel()
	_ = c.references.Sync(short) // the successor sends all again, a moment after its start
	c.atimes.flush(retireWait)
	c.Pipeline.Close()
	c.space.ReturnGrants()
	if c.session.Retire(); len(c.Files.Unflushed()) == 0 {
		c.opts.Journal.SealEmpty()
	} else {
		c.opts.Journal.Seal()
	}
	c.halt()
	return nil
}
