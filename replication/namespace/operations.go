package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// The table of operations. A row has the operation's field, the function that applies it, its footprint
// and its traits; operation.go explains those. TestEveryOperationHasOneRow fails for a field without one.
//
// Apply reads the footprint, the guards, needsSession, passesFreeze and passesFence, and a stored entry
// must replay to the same state. So those never change for an operation that a release has logged.

// These messages can be in stored results.
const (
	unknownCommandOp     = "a log entry has an unknown operation"
	unknownDecisionOp    = "unknown transaction step"
	unknownStepOp        = "a batch has an unknown operation"
	unknownParticipantOp = "unknown participant operation in a transaction"
)

// commandOps are the operations that an entry has by itself. The frequent ones come first.
var commandOps = table[Command]{unknown: unknownCommandOp, rows: []row[Command]{
	// Names and content
	op(func(c *Command) *Put { return c.Put }, withoutTx((*state).put), (*Put).footprint, growing|notifying).
		bringing(func(c *Command) int { return c.Put.attributes() }),
	op(func(c *Command) *Splice { return c.Splice }, (*state).splice, (*Splice).footprint, ordinary).
		with(func(c *Command) trait { return growing.when(!c.Splice.isHole()) }).
		bringing(func(c *Command) int { return c.Splice.Attr.attributes() }),
	op(func(c *Command) *Unlink { return c.Unlink }, withoutTx((*state).unlink), (*Unlink).footprint, unlinking|notifying),
	op(func(c *Command) *SetAttr { return c.SetAttr }, (*state).setAttr, (*SetAttr).footprint, ordinary).
		with(func(c *Command) trait {
			return growing.when(c.SetAttr.SetMeta) | notifying.when(c.SetAttr.changesMarker())
		}).
		with(func(c *Command) trait { return passesFence.when(c.SetAttr.followsRename()) }).
		bringing(func(c *Command) int { return c.SetAttr.attributes() }),
	op(func(c *Command) *Batch { return c.Batch }, (*state).applyBatch, (*Batch).footprint, notifying).
		with(func(c *Command) trait { return c.Batch.traits() }).
		bringing(func(c *Command) int { return c.Batch.attributes() }),
	op(func(c *Command) *Move { return c.Move }, (*state).move, (*Move).footprint, notifying),
	op(func(c *Command) *LinkHere { return c.LinkHere }, (*state).linkHere, (*LinkHere).footprint, growing|notifying),
	op(func(c *Command) *MakeDir { return c.MakeDir }, (*state).makeDir, (*MakeDir).footprint, notifying).
		with(func(c *Command) trait { return growing.when(!c.MakeDir.Birth.ForRemoval) }),
	op(func(c *Command) *SetXattr { return c.SetXattr }, (*state).setXattr, (*SetXattr).footprint, ordinary).
		with(func(c *Command) trait { return growing.when(!c.SetXattr.Remove) }).
		with(func(c *Command) trait { return administrative.when(c.SetXattr.Inode == object.RootInode) }),
	op(func(c *Command) *Accessed { return c.Accessed }, (*state).accessed, untouched, repeatable),
	op(func(c *Command) *Tmpfile { return c.Tmpfile }, (*state).tmpfile, untouched, repeatable|growing).
		dependingOn(func(c *Command) object.InodeID { return c.Tmpfile.Dir }, tenantGuard|fenceGuard),
	op(func(c *Command) *Draft { return c.Draft }, (*state).draft, untouched, growing).
		dependingOn(func(c *Command) object.InodeID { return c.Draft.Inode }, fenceGuard),
	op(func(c *Command) *Publish { return c.Publish }, (*state).publish, (*Publish).footprint, ordinary).
		with(func(c *Command) trait { return passesFence.when(c.Publish.Discard) }).
		bringing(func(c *Command) int { return c.Publish.Attr.attributes() }),

	// Two-phase commit. The footprint of a Finish is in its transaction's record.
	op(func(c *Command) *Prepare { return c.Prepare }, (*state).prepare, (*Prepare).footprint, ordinary).
		with(func(c *Command) trait { return c.Prepare.traits() }),
	op(func(c *Command) *Decide { return c.Decide }, (*state).decide, decisionOps.footprint, ordinary).
		with(func(c *Command) trait { return decisionOps.traits(c.Decide) }).
		bringing(func(c *Command) int { return decisionOps.attributes(c.Decide) }),
	op(func(c *Command) *Finish { return c.Finish }, (*state).finish, untouched, repeatable),
	op(func(c *Command) *RefuseTx { return c.RefuseTx }, (*state).refuseTx, untouched, repeatable),
	op(func(c *Command) *ReserveIDs { return c.ReserveIDs }, (*state).reserveIDs, untouched, repeatable),

	// Uploads and garbage
	op(func(c *Command) *Stage { return c.Stage }, (*state).stage, untouched, growing),
	op(func(c *Command) *Unstage { return c.Unstage }, (*state).unstage, untouched, repeatable),
	op(func(c *Command) *NewUpload { return c.NewUpload }, (*state).newUpload, untouched, growing).
		bringing(func(c *Command) int { return object.AttributeBytes(nil, c.NewUpload.Rec.Node.Meta) }),
	op(func(c *Command) *PutPart { return c.PutPart }, (*state).putPart, untouched, growing),
	op(func(c *Command) *EndUpload { return c.EndUpload }, (*state).endUpload, untouched, ordinary),
	op(func(c *Command) *RefuseUpload { return c.Refuse }, (*state).refuseUpload, untouched, repeatable|administrative),
	op(func(c *Command) *Reclaim { return c.Reclaim }, (*state).reclaim, untouched, repeatable),
	op(func(c *Command) *Keep { return c.Keep }, (*state).keep, untouched, ordinary),
	op(func(c *Command) *Park { return c.Park }, (*state).park, untouched, ordinary),
	op(func(c *Command) *Released { return c.Released }, (*state).released, untouched, repeatable),

	// How content is stored
	op(func(c *Command) *CompactExtents { return c.Compact }, (*state).compact, untouched, ordinary),
	op(func(c *Command) *Encrypt { return c.Encrypt }, (*state).encrypt, (*Encrypt).footprint, ordinary).
		with(func(c *Command) trait { return passesFence.when(c.Encrypt.InPlace) }),
	op(func(c *Command) *SetScheme { return c.SetScheme }, (*state).setScheme, (*SetScheme).footprint, repeatable|passesFence),
	op(func(c *Command) *Unstray { return c.Unstray }, (*state).unstray, untouched, repeatable),
	op(func(c *Command) *Rewrite { return c.Rewrite }, (*state).rewrite, untouched, ordinary).
		dependingOn(func(c *Command) object.InodeID { return c.Rewrite.Dir }, freezeGuard),
	op(func(c *Command) *StepRewrite { return c.StepRewrite }, (*state).stepRewrite, untouched, repeatable),

	// Locks, sessions and claims
	op(func(c *Command) *Lock { return c.Lock }, (*state).lock, untouched, growing|needsSession),
	op(func(c *Command) *Unlock { return c.Unlock }, (*state).unlock, untouched, ordinary),
	op(func(c *Command) *CancelLock { return c.CancelLock }, (*state).cancelLock, untouched, needsSession),
	op(func(c *Command) *DropLocks { return c.DropLocks }, (*state).dropLocks, untouched, repeatable),
	op(func(c *Command) *SetLease { return c.SetLease }, (*state).setLease, untouched, repeatable),
	op(func(c *Command) *EndSession { return c.EndSession }, (*state).endSession, untouched, repeatable),
	op(func(c *Command) *EndSessions { return c.EndSessions }, (*state).endSessions, untouched, repeatable),
	op(func(c *Command) *Fence { return c.Fence }, (*state).fenceWithoutToken, untouched, administrative),
	op(func(c *Command) *Unclaim { return c.Unclaim }, (*state).unclaim, (*Unclaim).footprint, repeatable|passesFreeze|passesFence),
	op(func(c *Command) *TakeClaims { return c.TakeClaims }, (*state).takeClaims, (*TakeClaims).footprint, repeatable|growing),

	// Directories that move or split
	op(func(c *Command) *RaiseEpoch { return c.RaiseEpoch }, (*state).raiseEpoch, untouched, repeatable),
	op(func(c *Command) *BeginRename { return c.BeginRename }, (*state).beginRename, untouched, ordinary),
	op(func(c *Command) *EndRename { return c.EndRename }, (*state).endRename, untouched, ordinary),
	op(func(c *Command) *PathOp { return c.Paths }, (*state).changePaths, (*PathOp).footprint, repeatable|passesFence),
	op(func(c *Command) *LabelOp { return c.Labels }, (*state).changeLabels, (*LabelOp).footprint, repeatable|passesFence),
	op(func(c *Command) *SplitOp { return c.Split }, (*state).changeSplit, (*SplitOp).footprint, repeatable|passesFence),

	// Buckets: settings, quotas, webhooks, snapshots and mirrors
	op(func(c *Command) *RaiseSettings { return c.RaiseSettings }, (*state).raiseSettings, untouched, repeatable),
	op(func(c *Command) *ForgetBucket { return c.ForgetBucket }, (*state).forgetBucket, untouched, repeatable),
	op(func(c *Command) *LedgerOp { return c.Ledger }, (*state).changeLedger, untouched, repeatable),
	op(func(c *Command) *CloseShare { return c.CloseShare }, (*state).closeShare, untouched, repeatable),
	op(func(c *Command) *Dismiss { return c.Dismiss }, (*state).dismiss, untouched, repeatable),
	op(func(c *Command) *Told { return c.Told }, (*state).told, untouched, repeatable),
	op(func(c *Command) *Watch { return c.Watch }, (*state).watch, untouched, repeatable),
	op(func(c *Command) *Settle { return c.Settle }, (*state).settle, untouched, repeatable),
	op(func(c *Command) *CatalogOp { return c.Catalog }, (*state).changeCatalog, untouched, ordinary).
		with(func(c *Command) trait { return repeatable.when(c.Catalog.Delete == nil && c.Catalog.Alias == nil) }).
		with(func(c *Command) trait { return growing.when(c.Catalog.Begin != nil) }),
	op(func(c *Command) *CutOp { return c.Cut }, (*state).changeCut, untouched, repeatable),
	op(func(c *Command) *MirrorOp { return c.Mirror }, (*state).changeMirror, untouched, ordinary).
		with(func(c *Command) trait { return repeatable.when(c.Mirror.Fence != nil) }),

	// The cluster
	op(func(c *Command) *Init { return c.Init }, (*state).init, untouched, repeatable|administrative),
	op(func(c *Command) *RaiseCounts { return c.RaiseCounts }, (*state).raiseCounts, (*RaiseCounts).footprint, passesFence),
	op(func(c *Command) *[]byte { return valueIf(c.Control != nil, &c.Control) },
		func(s *state, data *[]byte) *Result { return s.control(*data) }, untouched, repeatable|administrative),
}}

// decisionOps are the operations that commit a transaction.
var decisionOps = table[Decide]{unknown: unknownDecisionOp, rows: []row[Decide]{
	opInTx(func(d *Decide) *PutDentry { return d.PutDentry }, (*state).decideName, (*PutDentry).footprint, notifying),
	opInTx(func(d *Decide) *[]PutDentry { return d.Links }, (*state).decideLinks, linksFootprint, notifying),
	opInTx(func(d *Decide) *DropDentry { return d.DropDentry }, (*state).decideDropDentry, (*DropDentry).footprint, notifying),
	opInTx(func(d *Decide) *Put { return d.Put }, (*state).put, (*Put).footprint, notifying).
		bringing(func(d *Decide) int { return d.Put.attributes() }),
	op(func(d *Decide) *Put { return d.Create }, (*state).createNamed, (*Put).footprint, notifying),
	opInTx(func(d *Decide) *Unlink { return d.Unlink }, (*state).unlink, (*Unlink).footprint, notifying|unlinking),
	op(func(d *Decide) *Batch { return d.Batch }, (*state).applyBatch, (*Batch).footprint, notifying).
		with(func(d *Decide) trait { return d.Batch.traits() }).
		bringing(func(d *Decide) int { return d.Batch.attributes() }),
	op(func(d *Decide) *Stage { return d.Stage }, (*state).stage, untouched, ordinary),
	op(func(d *Decide) *Splice { return d.Splice }, (*state).splice, (*Splice).footprint, notifying).
		bringing(func(d *Decide) int { return d.Splice.Attr.attributes() }),
	op(func(d *Decide) *SetAttr { return d.SetAttr }, (*state).setAttr, (*SetAttr).footprint, notifying).
		bringing(func(d *Decide) int { return d.SetAttr.attributes() }),
	op(func(d *Decide) *SetXattr { return d.SetXattr }, (*state).setXattr, (*SetXattr).footprint, notifying),
	op(func(d *Decide) *RelabelName { return d.Relabel }, (*state).relabelName, untouched, notifying),
	op(func(d *Decide) *BeginSplit { return d.Split }, (*state).beginSplit, (*BeginSplit).footprint, notifying|passesFence),

	// Deferred operations, which cannot be refused
	op(func(d *Decide) *Lower { return d.Lower }, (*state).decideLower, (*Lower).footprint, notifying|passesFence),
	op(func(d *Decide) *DropRefs { return d.DropRefs }, (*state).dropRefs, untouched, notifying),
	op(func(d *Decide) *SetScheme { return d.SetScheme }, (*state).setScheme, (*SetScheme).footprint, notifying|passesFence),
	op(func(d *Decide) *Watch { return d.Watch }, (*state).watch, untouched, notifying),
	op(func(d *Decide) *Post { return d.Post }, (*state).postNamed, untouched, notifying),
	op(func(d *Decide) *ShareAttrs { return d.ShareAttrs }, (*state).shareAttrs, untouched, notifying),
	op(func(d *Decide) *object.InodeID { return valueIf(d.Explicit != 0, &d.Explicit) },
		func(s *state, dir *object.InodeID) *Result { return s.makeExplicit(*dir) },
		func(dir *object.InodeID) footprint { return footprint{*dir} }, notifying|passesFence),
}}

// stepOps are the operations of a batch.
var stepOps = table[Step]{unknown: unknownStepOp, rows: []row[Step]{
	op(func(c *Step) *Put { return c.Put }, (*state).putOrMkdir, (*Put).footprint, growing).
		bringing(func(c *Step) int { return c.Put.attributes() }),
	op(func(c *Step) *Unlink { return c.Unlink }, withoutTx((*state).unlink), (*Unlink).footprint, unlinking),
	op(func(c *Step) *Move { return c.Move }, (*state).move, (*Move).footprint, ordinary),
	op(func(c *Step) *SetAttr { return c.SetAttr }, (*state).setAttrInStep, (*SetAttr).footprint, ordinary).
		with(func(c *Step) trait { return growing.when(c.savesProvisionally()) }),
	op(func(c *Step) *ClaimNames { return c.Claim }, (*state).claimNames, (*ClaimNames).footprint, ordinary),
	op(func(c *Step) *DropDentry { return c.Rmdir }, (*state).rmdir, rmdirFootprint, ordinary),
	op(func(c *Step) *Step { return valueIf(c.Fill != nil, c) }, (*state).fill, fillFootprint, growing),
	op(func(c *Step) *Vacant { return c.Vacant }, (*state).vacant, (*Vacant).footprint, growing),
	op(func(c *Step) *Splice { return c.Write }, (*state).writeInRun, (*Splice).footprint, ordinary).
		with(func(c *Step) trait { return growing.when(!c.Write.isHole()) }),
	op(func(c *Step) *SetXattr { return c.SetXattr }, (*state).setXattr, (*SetXattr).footprint, ordinary).
		with(func(c *Step) trait { return growing.when(!c.SetXattr.Remove) }),
	op(func(c *Step) *LinkHere { return c.LinkHere }, (*state).linkHere, (*LinkHere).footprint, growing),
	op(func(c *Step) *PutDentry { return c.Arrive }, (*state).arriveInRun, (*PutDentry).footprint, ordinary),
	op(func(c *Step) *Pass { return c.Pass }, (*state).pass, untouched, ordinary),
}}

// participantOps are the operations that a transaction prepares. A row has the functions that prepare
// it, finish it and count it in a census.
var participantOps = []participantRow{
	participantOp(func(h *Half) *Birth { return h.Birth },
		withoutIntent((*state).birth), (*state).finishBirth, (*census).countBirth, untouched, ordinary),
	participantOp(func(h *Half) *Dead { return h.Dead },
		(*state).markDead, (*state).finishDead, uncounted, (*Dead).footprint, ordinary),
	participantOp(func(h *Half) *Raise { return h.Raise },
		withoutIntent((*state).prepareRaise), (*state).finishRaise, (*census).countRaise, (*Raise).footprint, growing),
	participantOp(func(h *Half) *Moving { return h.Moving },
		(*state).markMoving, (*state).finishMoving, (*census).countMoving, (*Moving).footprint, ordinary).
		renamingIn(func(h *Half) object.InodeID { return h.Moving.Dir }),
	participantOp(func(h *Half) *Hold { return h.Hold },
		(*state).hold, (*state).finishHold, (*census).countHold, (*Hold).footprint, ordinary),
	participantOp(func(h *Half) *Refs { return h.Refs },
		withoutIntent((*state).takeRefs), (*state).finishRefs, (*census).countRefs, untouched, growing),
	participantOp(func(h *Half) *Swap { return h.Swap },
		(*state).markSwap, (*state).finishSwap, (*census).countSwap, (*Swap).footprint, ordinary).
		renamingIn(func(h *Half) object.InodeID { return h.Swap.Dir }),
	participantOp(func(h *Half) *Named { return h.Stay },
		(*state).stay, (*state).finishStay, uncounted, untouched, ordinary),
	participantOp(func(h *Half) *Recount { return h.Recount },
		withoutIntent((*state).recount), (*state).finishRecount, (*census).countRecount, (*Recount).footprint, passesFence),
	participantOp(func(h *Half) *Reparent { return h.Reparent },
		(*state).markReparenting, (*state).finishReparenting, uncounted, (*Reparent).footprint, ordinary),
	participantOp(func(h *Half) *Naming { return h.Naming },
		(*state).markNaming, (*state).finishNaming, (*census).countNaming, (*Naming).footprint, ordinary).
		renamingIn(func(h *Half) object.InodeID { return h.Naming.Dir }),
	participantOp(func(h *Half) *QueuedName { return h.Queued },
		(*state).markQueued, (*state).finishQueued, (*census).countQueued, (*QueuedName).footprint, ordinary).
		renamingIn(func(h *Half) object.InodeID { return h.Queued.Dir }),
	participantOp(func(h *Half) *SaveFile { return h.SaveFile },
		(*state).saveFile, (*state).finishSaveFile, (*census).countSaveFile, (*SaveFile).footprint, ordinary),
	participantOp(func(h *Half) *NameVersion { return h.NameVersion },
		(*state).nameVersion, (*state).finishNameVersion, (*census).countNameVersion, (*NameVersion).footprint, ordinary).
		renamingIn(func(h *Half) object.InodeID { return h.NameVersion.Dir }),
	participantOp(func(h *Half) *Renamed { return h.Renamed },
		withoutIntent((*state).prepareRenamed), (*state).finishRenamed, uncounted, (*Renamed).footprint, ordinary),
}
