package clock

import (
	"hash/maphash"
	"time"
)

// This file keeps ended access from returning with a date. See DESIGN.md, "Access".

// history is what the record keeps for that. Its dates are seconds since 1970.
type history struct {
	Era int64 `json:"era,omitempty"`
	// Reached is the highest Best of that era.
	Reached int64 `json:"reached,omitempty"`
	// Signed is the latest date of a signature that the node has admitted by its counted time.
	Signed int64 `json:"signed,omitempty"`
	// SignedAhead has the first and the last date of those that it has admitted by a later, doubted date.
	SignedAhead [2]int64 `json:"signed_ahead,omitzero"`
}

// maxListed bounds the memory of signatureList, to about 10 MB.
const maxListed = 1 << 18

// signatureList tells the signatures within history.SignedAhead from new ones with the same dates. It is
// only in memory, and starts over when it is full.
type signatureList struct {
	after  int64 // it has all that are dated later
	hashes map[uint64]struct{}
}

var signatureSeed = maphash.MakeSeed()

// mayHave reports whether a signature with a date in history.SignedAhead may be one of those.
func (l *signatureList) mayHave(signature string, at int64) bool {
	_, listed := l.hashes[maphash.String(signatureSeed, signature)]
	return listed || at <= l.after
}

// add lists a signature. last is the latest date of the earlier ones.
func (l *signatureList) add(signature string, last int64) {
	if l.hashes == nil || len(l.hashes) == maxListed {
		l.after, l.hashes = last, map[uint64]struct{}{}
	}
	l.hashes[maphash.String(signatureSeed, signature)] = struct{}{}
}

// reach begins a new era if the date has gone back.
func (h *history) reach(best time.Time) {
	if h.Reached > best.Add(maxStep).Unix() {
		h.Era, h.Reached = h.Era+1, best.Unix()
	}
	h.Reached = max(h.Reached, best.Unix())
}

// HasEnded reports whether credentials that are bound to an era have ended with it. 0 is no era.
func (r Reading) HasEnded(era int64) bool { return era != 0 && era != r.Era }

// DateFor returns the date by which to judge a signature, whose own date may be off by skew.
//
// A node in doubt serves clients at each of its dates. But what is new by an earlier date may be a request
// that it has admitted by a later one, and that has expired since. So those requests are never
// judged by an earlier one. A link can have expired unseen, and therefore never gets Earliest.
func (c *Clock) DateFor(signature string, signed time.Time, skew time.Duration, isLink bool) time.Time {
	r := c.Read()
	if r.Doubt == "" {
		return r.Best
	}
	c.mu.Lock()
	h, at := c.history, signed.Unix()
	wasAhead := h.SignedAhead[0] <= at && at <= h.SignedAhead[1] && c.signedAhead.mayHave(signature, at)
	c.mu.Unlock()
	switch {
	case signed.Sub(r.Best) > skew, wasAhead:
		return r.Latest
	case !isLink && at > h.Signed && r.Best.Sub(signed) > skew && signed.Sub(r.Earliest).Abs() <= skew:
		return r.Earliest
	}
	return r.Best
}

// NoteSignature records a genuine signature, which was admitted by a date from DateFor.
func (c *Clock) NoteSignature(signature string, signed, by time.Time) {
	r, at := c.Read(), signed.Unix()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch h := &c.history; {
	case r.Doubt != "" && by.After(r.Counted):
		c.signedAhead.add(signature, h.SignedAhead[1])
		if h.SignedAhead[0] == 0 {
			h.SignedAhead[0] = at
		}
		h.SignedAhead = [2]int64{min(h.SignedAhead[0], at), max(h.SignedAhead[1], at)}
	case r.Best.Sub(by) < maxStep: // and not by Earliest
		h.Signed = max(h.Signed, at)
	}
}

// settle ends a doubt at a trusted date. The signatures that it has passed count like any others.
func (h *history) settle(now time.Time) {
	if horizon := now.Add(2 * maxStep).Unix(); h.SignedAhead[0] <= horizon {
		h.Signed = max(h.Signed, min(h.SignedAhead[1], horizon))
	}
	h.SignedAhead = [2]int64{}
}
