package raftcmd

// Version is the newest encoding version, which is stored in the first byte of an entry. All older versions
// can still be decoded.
//
// An entry is written in the oldest version that supports all of its commands, so nodes of two releases
// interoperate until a new feature is used. A node that reads a newer version stops before it applies
// anything.
const Version = 10

// VersionWithCaller is the first version in which an Accept, the command that enqueues a call, says who made
// the call: Accept.Caller identifies the client, and Accept.External marks an external client without an API
// key. An entry with these fields would stop older nodes, so a leader sets them only when all cluster members
// are known to support this version.
const VersionWithCaller = 4

// VersionWithKinds is the first version that supports KindCommand, the command for pluggable state machines
// ("kinds").
const VersionWithKinds = 5

// VersionWithRewindClock is the first version that supports RewindClock, which sets back the state machine's
// clock.
const VersionWithRewindClock = 6

// VersionWithAttributes is the first version that supports Accept.Attributes and Finish.Attributes.
const VersionWithAttributes = 7

// Version8 is the first version that supports KindCommand.NeedsVersion8, and the opcodes that follow its own.
const Version8 = 8

// VersionWithOrdering is the first version that supports Accept.OrderingKey and KindCommand.NeedsVersion9.
const VersionWithOrdering = 9

// VersionWithRetryNow is the first version that supports RetryNow.
const VersionWithRetryNow = 10

// maxOpcode holds the highest valid opcode of each encoding version.
var maxOpcode = [Version + 1]opcode{
	1: opSetInstallation, 2: opCollectGarbageWithMaxDead, 3: opDropUpload, 4: opAcceptWithCaller, 5: opKindCommand,
	6: opRewindClock, 7: opFinishWithAttributes, 8: opFinishWithExcerpt, 9: opKindCommandVersion9, 10: opRetryNow,
}

// opcode identifies the type and layout of an encoded command.
type opcode uint8

// Opcodes are stored in the log and must never be renumbered.
const (
	opAccept opcode = 1 + iota
	opGrant
	opFinish
	opCancel
	opOpenSession
	opEndSession
	opAcquireLock
	opReleaseLock
	opRecordActivity
	opSetOverride
	opCollectGarbage
	opSetInstallation

	// Added in version 2. The additional opcodes for Accept, Finish and CollectGarbage are used only for
	// commands that version 1 cannot express.

	opAcceptWithOptions
	opFinishWithResponseOrPostponed
	opExpire
	opRedrive
	opPurge
	opCollectGarbageWithMaxDead

	// Added in version 3, for large request bodies. These are uploaded in parts (PutPart), and Accept.Body
	// refers to the upload.

	opAcceptWithBody
	opPutPart
	opDropUpload

	// Added in version 4.

	opAcceptWithCaller // Caller or External is set; acceptFlags say which optional fields follow

	// Added in version 5.

	opKindCommand

	// Added in version 6.

	opRewindClock

	// Added in version 7.

	opAcceptWithAttributes // like opAcceptWithCaller, with flagAttributes
	opFinishWithAttributes // like opFinishWithResponseOrPostponed, with the attributes before the response

	// Added in version 8.

	opKindCommandVersion8 // like opKindCommand
	opMarkLost
	opFinishWithExcerpt // like opFinishWithAttributes

	// Added in version 9.

	opAcceptWithOrderingKey // like opAcceptWithCaller, with flagOrderingKey
	opKindCommandVersion9   // like opKindCommand

	// Added in version 10.

	opRetryNow
)

func (a Accept) opcode() opcode {
	if a.OrderingKey != 0 {
		return opAcceptWithOrderingKey
	}
	if a.Attributes != "" {
		return opAcceptWithAttributes
	}
	if a.External || a.Caller != (Caller{}) {
		return opAcceptWithCaller
	}
	if a.Body != (Body{}) {
		return opAcceptWithBody
	}
	if a.AcceptOptions != (AcceptOptions{}) {
		return opAcceptWithOptions
	}
	return opAccept
}

func (f Finish) opcode() opcode {
	if f.IsExcerpt {
		return opFinishWithExcerpt
	}
	if f.Attributes != "" {
		return opFinishWithAttributes
	}
	if f.Outcome == OutcomePostponed || len(f.Response) > 0 {
		return opFinishWithResponseOrPostponed
	}
	return opFinish
}

func (f CollectGarbage) opcode() opcode {
	if f.MaxDeadLetters > 0 {
		return opCollectGarbageWithMaxDead
	}
	return opCollectGarbage
}

func (k KindCommand) opcode() opcode {
	if k.NeedsVersion9 {
		return opKindCommandVersion9
	}
	if k.NeedsVersion8 {
		return opKindCommandVersion8
	}
	return opKindCommand
}

func (Grant) opcode() opcode           { return opGrant }
func (Expire) opcode() opcode          { return opExpire }
func (PutPart) opcode() opcode         { return opPutPart }
func (DropUpload) opcode() opcode      { return opDropUpload }
func (Redrive) opcode() opcode         { return opRedrive }
func (MarkLost) opcode() opcode        { return opMarkLost }
func (Purge) opcode() opcode           { return opPurge }
func (RetryNow) opcode() opcode        { return opRetryNow }
func (Cancel) opcode() opcode          { return opCancel }
func (OpenSession) opcode() opcode     { return opOpenSession }
func (EndSession) opcode() opcode      { return opEndSession }
func (AcquireLock) opcode() opcode     { return opAcquireLock }
func (ReleaseLock) opcode() opcode     { return opReleaseLock }
func (RecordActivity) opcode() opcode  { return opRecordActivity }
func (SetOverride) opcode() opcode     { return opSetOverride }
func (SetInstallation) opcode() opcode { return opSetInstallation }
func (RewindClock) opcode() opcode     { return opRewindClock }
