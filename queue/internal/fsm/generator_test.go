package fsm

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// memStore is an in-memory store to which the machine's operations are applied.
type memStore map[Bucket]map[string][]byte

func (s memStore) applyOps(ops []Op) {
	for _, o := range ops {
		if s[o.Bucket] == nil {
			s[o.Bucket] = map[string][]byte{}
		}
		if o.Value == nil {
			delete(s[o.Bucket], string(o.Key))
		} else {
			s[o.Bucket][string(o.Key)] = bytes.Clone(o.Value)
		}
	}
}

// forEachRecord yields the records sorted by bucket and key, as Load requires to rebuild a Machine from them.
// It omits payloads, which Load does not need.
func (s memStore) forEachRecord(yield func(Op) error) error {
	for b := range NumBuckets {
		keys := make([]string, 0, len(s[Bucket(b)]))
		for k := range s[Bucket(b)] {
			keys = append(keys, k)
		}
		slices.Sort(keys)
		for _, k := range keys {
			if Bucket(b) == BucketPayload {
				continue
			}
			if err := yield(Op{Bucket: Bucket(b), Key: []byte(k), Value: s[Bucket(b)][k]}); err != nil {
				return err
			}
		}
	}
	return nil
}

// generator produces random commands for a machine. Many are valid, and many are stale, duplicated or refer
// to the wrong object.
type generator struct {
	*rand.Rand
	machine *Machine
	lastID  uint64
	// omitCaller makes Accept commands, which enqueue calls, say nothing about who sent the call, like those
	// of older releases.
	omitCaller bool
}

func (g *generator) randomBatch(nowMs int64) raftcmd.Batch {
	b := raftcmd.Batch{NowUnixMs: nowMs + int64(g.IntN(2000)) - 500}
	for range 1 + g.IntN(12) {
		b.Commands = append(b.Commands, g.randomCommand(nowMs))
	}
	return b
}

// recentID returns one of the 60 most recently generated call IDs.
func (g *generator) recentID() (id raftcmd.ID) {
	n := g.lastID - min(g.lastID, uint64(g.IntN(60)))
	binary.BigEndian.PutUint64(id[:], n)
	return id
}

// randomSession usually returns the ID of an existing session. Otherwise it returns a recent log index, which
// may or may not be a session's ID.
func (g *generator) randomSession() uint64 {
	sessions := g.machine.Sessions()
	if len(sessions) == 0 || g.IntN(10) == 0 {
		return g.machine.appliedIndex - min(g.machine.appliedIndex, uint64(g.IntN(20)))
	}
	return sessions[g.IntN(len(sessions))].ID
}

// randomName returns prefix followed by one of the first choices letters of the alphabet.
func (g *generator) randomName(prefix string, choices int) string {
	return prefix + string(rune('a'+g.IntN(choices)))
}

func (g *generator) randomCommand(nowMs int64) raftcmd.Command {
	switch roll := g.IntN(112); {
	case roll >= 101:
		return g.randomUploadCommand()
	case roll < 30:
		if g.IntN(5) > 0 {
			g.lastID++
		}
		payload := make([]byte, g.IntN(40))
		return g.withRandomCaller(raftcmd.Accept{
			ID:            g.recentID(),
			Function:      g.randomName("f-", 3),
			Payload:       payload,
			AcceptOptions: g.randomOptions(nowMs),
		})
	case roll < 55:
		return raftcmd.Grant{
			ID:          g.recentID(),
			Session:     g.randomSession(),
			Replica:     g.randomName("r-", 3),
			MaxAttempts: uint32(g.IntN(4)),
		}
	case roll < 80:
		f := raftcmd.Finish{
			ID:                g.recentID(),
			Outcome:           raftcmd.Outcome(g.IntN(8)),
			Status:            uint32(g.IntN(600)),
			NextAttemptUnixMs: nowMs + int64(g.IntN(5000)),
		}
		// The fence is usually the right one.
		if c, ok := g.machine.Call(f.ID); ok && g.IntN(4) > 0 {
			f.Fence = c.Fence
		} else {
			f.Fence = uint64(g.IntN(int(g.machine.appliedIndex + 2)))
		}
		if g.IntN(3) == 0 {
			f.Error = string(bytes.Repeat([]byte("é"), g.IntN(400)))
		}
		if g.IntN(3) == 0 {
			f.Response = make([]byte, g.IntN(30))
		}
		return f
	case roll < 82:
		return raftcmd.Cancel{ID: g.recentID()}
	case roll < 83:
		return raftcmd.Expire{ID: g.recentID(), Error: "expired"}
	case roll < 84:
		return raftcmd.Redrive{DeadLetterSelector: g.randomDeadLetterSelector()}
	case roll < 85:
		return raftcmd.Purge{DeadLetterSelector: g.randomDeadLetterSelector()}
	case roll < 87:
		return raftcmd.OpenSession{
			// Incarnation identifies one run of a process. Kind is 1 for an edge and 2 for a scaler.
			Name:        g.randomName("s-", 4),
			Incarnation: g.randomName("i-", 2),
			Kind:        uint8(1 + g.IntN(2)),
		}
	case roll < 89:
		return raftcmd.EndSession{Session: g.randomSession(), Expired: g.IntN(2) == 0}
	case roll < 91:
		return raftcmd.AcquireLock{Lock: g.randomName("l-", 2), Session: g.randomSession()}
	case roll < 92:
		return raftcmd.ReleaseLock{Lock: g.randomName("l-", 2), Session: g.randomSession()}
	case roll < 94:
		return raftcmd.RecordActivity{Activities: []raftcmd.Activity{
			{Function: g.randomName("f-", 3), AtUnixMs: nowMs - int64(g.IntN(3000))},
			{Function: g.randomName("f-", 5), AtUnixMs: nowMs},
		}}
	case roll < 96:
		return raftcmd.SetOverride{
			Function:    g.randomName("f-", 3),
			Replicas:    int32(g.IntN(4) - 1),
			UntilUnixMs: nowMs + int64(g.IntN(4000)),
		}
	case roll < 99:
		return raftcmd.CollectGarbage{
			FinishedBeforeUnixMs: nowMs - int64(g.IntN(20000)),
			DeadBeforeUnixMs:     nowMs - int64(g.IntN(40000)),
			MaxFinishedCalls:     uint64(g.IntN(20)),
			MaxDeadLetters:       uint64(g.IntN(40)),
			Limit:                uint32(g.IntN(10)),
		}
	default:
		return raftcmd.SetInstallation{ID: g.randomName("x-", 2)}
	}
}

// randomUploadCommand returns a command for an upload, a request body that is stored in parts. The command,
// usually a valid one, starts, continues or drops an upload, or enqueues a call with the upload as its body.
func (g *generator) randomUploadCommand() raftcmd.Command {
	uploads := g.machine.Uploads()
	part := raftcmd.PutPart{
		ID:         g.recentID(),
		Session:    g.randomSession(),
		Data:       make([]byte, 1+g.IntN(9)),
		MaxBytes:   100,
		MaxUploads: 6,
	}
	if g.IntN(2) == 0 {
		g.lastID++
		binary.BigEndian.PutUint64(part.ID[:], g.lastID)
	}
	if len(uploads) == 0 || g.IntN(4) == 0 {
		return part
	}
	u := uploads[g.IntN(len(uploads))]
	switch g.IntN(8) {
	case 0:
		return raftcmd.DropUpload{ID: u.ID, LastPartIndex: u.LastPartIndex * uint64(g.IntN(2))}
	case 1:
		return raftcmd.DropUpload{ID: g.recentID(), LastPartIndex: g.machine.appliedIndex}
	case 2, 3:
		return g.withRandomCaller(raftcmd.Accept{
			ID:            u.ID,
			Function:      g.randomName("f-", 3),
			Payload:       []byte("head"),
			AcceptOptions: g.randomOptions(1_000_000),
			// The size is wrong one time in five.
			Body: raftcmd.Body{Parts: u.Parts, Size: u.Bytes + uint64(g.IntN(5)/4), Checksum: g.Uint32()},
		})
	default:
		// The part number is usually the next one, and sometimes off by one.
		part.ID, part.Session, part.Number = u.ID, u.Session, u.Parts+uint32(g.IntN(8)/7)-uint32(g.IntN(8)/7)
		if size := uint64(g.machine.uploads[u.ID].partSize); g.IntN(8) > 0 {
			part.Data = make([]byte, size)
		}
		return part
	}
}

// withRandomCaller sets the caller fields of an Accept, unless omitCaller is set.
func (g *generator) withRandomCaller(a raftcmd.Accept) raftcmd.Accept {
	if g.omitCaller {
		return a
	}
	a.External = g.IntN(2) == 0
	a.Attributes = "ab"[:len(a.Payload)%3]
	if len(a.Payload) >= 30 {
		a.OrderingKey = 1 + g.lastID/30
	}
	if a.Key != "" {
		a.Caller = raftcmd.Caller{1 + byte(g.IntN(4))}
	}
	return a
}

func (g *generator) randomOptions(nowMs int64) (o raftcmd.AcceptOptions) {
	if g.IntN(4) == 0 {
		o.NotBeforeUnixMs = nowMs + int64(g.IntN(4000)) - 1000
	}
	if g.IntN(4) == 0 {
		o.ExpireUnixMs = nowMs + int64(g.IntN(4000))
	}
	if g.IntN(2) == 0 {
		o.ResponseRetentionMs = uint64(g.IntN(8000))
	}
	if g.IntN(3) == 0 {
		// Key is an idempotency key. There are few keys and hashes, so that both duplicates and conflicts
		// occur.
		o.Key, o.RequestHash = g.randomName("k-", 10), raftcmd.Hash{byte(g.IntN(4))}
		o.KeyExpiresUnixMs, o.MaxKeys = nowMs+int64(g.IntN(6000)), uint64(g.IntN(15))
	}
	return o
}

func (g *generator) randomDeadLetterSelector() raftcmd.DeadLetterSelector {
	selector := raftcmd.DeadLetterSelector{Function: g.randomName("f-", 3)}
	if g.IntN(2) == 0 {
		selector.ID = g.recentID()
	} else {
		selector.MaxFinishOrder = g.machine.lastFinishOrder - min(g.machine.lastFinishOrder, uint64(g.IntN(3)))
		selector.Limit = uint32(g.IntN(4))
	}
	return selector
}
