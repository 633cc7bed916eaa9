package stream

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var namespaceOfFunction = map[string]string{"f": "", "g": "team"}

// modelSubscription is what a subscription owes its function, without any notion of a window.
type modelSubscription struct {
	owed    map[uint64]bool // the retained messages that are addressed to it and not done
	gaps    uint64
	evicted uint64
}

// simulation applies random commands to two nodes, one of which restarts now and then, and compares them with each
// other and with a model.
type simulation struct {
	*node
	restarting    *node
	random        *rand.Rand
	subscriptions map[uint64]*modelSubscription // by the ID of the real one
	previous      raftcmd.Command
}

// TestRandomCommandsAgreeWithModel checks that no message is lost without being counted, that none is delivered again
// after it is done, that payloads live exactly as long as they are needed, and that a restart changes nothing.
func TestRandomCommandsAgreeWithModel(t *testing.T) {
	seeds := 24
	if testing.Short() {
		seeds = 4
	}
	if os.Getenv("SLIMFAAS_FULL") != "" {
		seeds = 600
	}
	for seed := range seeds {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			s := &simulation{
				node:          newNode(t),
				random:        rand.New(rand.NewPCG(uint64(seed), 0)),
				subscriptions: map[uint64]*modelSubscription{},
			}
			s.maxBytes = []uint64{3000, 20_000, 1 << 20}[seed%3]
			s.restarting = s.restart()
			for step := range 400 {
				if step == []int{0, 150, 0, 400}[seed%4] { // the last node is upgraded
					s.version = Version2
				}
				s.nowMs += s.random.Int64N(2000)
				s.step(s.randomCommands())
				if s.random.IntN(20) == 0 {
					s.restarting = s.restarting.restart()
				}
			}
		})
	}
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func (s *simulation) randomCommands() (commands []raftcmd.Command) {
	r, calls := s.random, s.calls()
	name, function := pick(r, "a", "b"), pick(r, "f", "g")
	command := &wire.StreamCommand{Stream: name, Function: function}
	switch n := r.IntN(100); {
	case n < 20:
		for range pick(r, 1, 1, 1, 3, 60) {
			request := s.newAppend()
			if s.version == Version2 {
				request = s.newKeyedAppend(pick(r, "", "", "", strconv.Itoa(r.IntN(9))), pick[uint32](r, 0, 50))
				request.OrderingKey = pick[uint64](r, 0, 0, 1, 2)
			}
			request.Audience = pick(r, nil, nil, nil, new(""), new("team"))
			if r.IntN(8) == 0 {
				request.Parts = 1
				request.BodySize = 300
				commands = append(commands,
					raftcmd.PutPart{ID: raftcmd.ID(request.GetId()), Session: s.session, Data: make([]byte, 300)})
			}
			s.previous = s.appendCommand(name, request, r.IntN(100))
			commands = append(commands, s.previous)
		}
		return commands
	case n < 22 && s.previous != nil:
		return []raftcmd.Command{s.previous}
	case n < 30:
		return []raftcmd.Command{s.subscribeCommand(name, function, &wire.StreamSubscribe{
			Namespace: namespaceOfFunction[function],
			Private:   s.state().Stream(name) != nil && r.IntN(8) == 0,
			MaxAgeMs:  pick[int64](r, 20_000, 200_000),
			MaxLength: pick[uint64](r, 1, 8, 300),
		})}
	case n < 31:
		command.Command = &wire.StreamCommand_Unsubscribe{Unsubscribe: true}
	case n < 32:
		command.Command = &wire.StreamCommand_Delete{Delete: true}
	case n < 34:
		command.Command = &wire.StreamCommand_Replay{Replay: &wire.StreamRewind{Number: pick(r, 0, r.Uint64N(200))}}
	case n < 38 || len(calls) == 0:
		command = &wire.StreamCommand{Command: &wire.StreamCommand_SweepUnixMs{SweepUnixMs: s.nowMs}}
	default:
		return []raftcmd.Command{s.randomCallCommand(calls[r.IntN(min(len(calls), pick(r, 6, 1000)))])}
	}
	return []raftcmd.Command{s.encode(command, nil)}
}

func (s *simulation) randomCallCommand(c fsm.Call) raftcmd.Command {
	selector := raftcmd.DeadLetterSelector{Function: c.Function, ID: c.ID}
	switch {
	case c.State == fsm.Dead:
		return pick[raftcmd.Command](s.random, raftcmd.Redrive{DeadLetterSelector: selector},
			raftcmd.Purge{DeadLetterSelector: selector}, raftcmd.CollectGarbage{DeadBeforeUnixMs: s.nowMs - 100_000})
	case c.Fence != 0:
		return raftcmd.Finish{ID: c.ID, Fence: c.Fence, Outcome: raftcmd.Outcome(1 + s.random.IntN(6)), Status: 200}
	case s.random.IntN(20) == 0:
		return raftcmd.Cancel{ID: c.ID}
	}
	return raftcmd.Grant{ID: c.ID, Session: s.session, Replica: "r"}
}

// step applies one entry and checks the outcome.
func (s *simulation) step(commands []raftcmd.Command) {
	callsBefore := s.calls()
	s.restarting.nowMs = s.nowMs
	results, restartedResults := s.apply(commands...), s.restarting.apply(commands...)
	if !reflect.DeepEqual(results, restartedResults) {
		s.t.Fatalf("results of the restarted node = %+v, want %+v", restartedResults, results)
	}
	if got, want := describeAll(s.restarting.state()), describeAll(s.state()); !reflect.DeepEqual(got, want) {
		s.t.Fatalf("streams of the restarted node = %+v, want %+v", got, want)
	}
	if got, want := s.restarting.machine.Hash(), s.machine.Hash(); got != want {
		s.t.Fatalf("hash of the restarted node = %x, want %x", got, want)
	}
	_, isStreamCommand := commands[len(commands)-1].(raftcmd.KindCommand)
	wasDead := map[[2]uint64]bool{}
	for _, c := range callsBefore {
		t, _ := decodeTag(c.Origin.Tag)
		wasDead[[2]uint64{t.subscriptionID, t.number}] = c.State == fsm.Dead
		_, exists := s.machine.Call(c.ID)
		if model := s.subscriptions[t.subscriptionID]; model != nil && !exists && !isStreamCommand {
			delete(model.owed, t.number) // it has succeeded, or an operator has removed it
		}
	}
	for _, stream := range s.state().all {
		for _, sub := range stream.subscriptions {
			s.checkSubscription(stream, sub, wasDead, commands, results)
		}
	}
	s.checkStore()
	s.checkBacklog()
}

func describeAll(state *State) (all []any) {
	for _, stream := range state.all {
		all = append(all, stream.Info(), stream.Subscriptions(), stream.heldBytes, stream.backlog)
		for _, sub := range stream.subscriptions {
			all = append(all, sub.blocked.total, sub.blocked.queued, sub.blocked.largestKey())
		}
	}
	return all
}

// audienceOf returns the audience of a command that appends a message.
func audienceOf(t testing.TB, c raftcmd.Command) *string {
	command, _, ok := decodeCommand(c.(raftcmd.KindCommand).Body)
	if !ok {
		t.Fatal("the command cannot be decoded")
	}
	return command.GetAppend().Audience
}

// checkSubscription updates the model for the entry, and compares the subscription with it.
func (s *simulation) checkSubscription(
	stream *Stream, sub *subscription, wasDead map[[2]uint64]bool, commands []raftcmd.Command, results []fsm.Result,
) {
	info, got := stream.Info(), stream.describe(sub)
	isAddressed := func(audience *string) bool { return audience == nil || *audience == namespaceOfFunction[got.Function] }
	model := s.subscriptions[sub.id]
	if model == nil {
		model = &modelSubscription{owed: map[uint64]bool{}, gaps: got.RetentionGapCount, evicted: got.GapsByCapacity}
		s.subscriptions[sub.id] = model
		for number := got.StartSequence; number <= info.Last; number++ {
			m, _ := stream.Message(number)
			if isAddressed(m.Audience) {
				model.owed[number] = true
			}
		}
	}
	for i, r := range results {
		if r.ID == raftcmd.ID(info.Generation) && !r.IsDuplicate && isAddressed(audienceOf(s.t, commands[i])) {
			model.owed[r.IssuedID] = true
		}
	}
	firstOwed := info.Last + 1
	for number := range model.owed {
		if number >= info.First {
			firstOwed = min(firstOwed, number)
			if number < sub.record.GetNext() && sub.deliveries[number] == nil {
				s.t.Fatalf("message %d is neither done nor a call: %+v", number, got)
			}
			continue
		}
		delete(model.owed, number)
		mayGoOn := s.version == Version2 && s.maxBytes < 1<<20 && stream.uses[number] != nil &&
			slices.ContainsFunc(stream.uses[number].deliveries, func(d *delivery) bool { return d.function == got.Function })
		if !wasDead[[2]uint64{sub.id, number}] && !mayGoOn {
			model.gaps++
		}
	}
	for number := range sub.deliveries {
		if !model.owed[number] {
			s.t.Fatalf("message %d is a call although it is not owed: %+v", number, got)
		}
	}
	if got.RetentionGapCount < model.gaps {
		s.t.Fatalf("RetentionGapCount = %d, want at least %d: %+v", got.RetentionGapCount, model.gaps, got)
	}
	// Only a lack of capacity removes dead letters, which the model does not predict.
	if s.maxBytes >= 1<<20 && got.RetentionGapCount > model.gaps {
		s.t.Fatalf("RetentionGapCount with ample capacity = %d, want %d: %+v", got.RetentionGapCount, model.gaps, got)
	}
	model.gaps = got.RetentionGapCount
	if got.GapsByCapacity > model.evicted && !slices.Contains(slices.Collect(maps.Values(wasDead)), true) {
		s.t.Fatalf("a message other than a dead letter was lost for lack of space: %+v", got)
	}
	model.evicted = got.GapsByCapacity
	isCaughtUp := sub.record.GetNext() > info.Last
	switch {
	case got.AcknowledgedThrough >= firstOwed:
		s.t.Fatalf("subscription = %+v, want AcknowledgedThrough below the first owed message, %d", got, firstOwed)
	case got.AcknowledgedThrough+1 < info.First:
		s.t.Fatalf("subscription = %+v, want AcknowledgedThrough to cover all messages before %d", got, info.First)
	case isCaughtUp && got.AcknowledgedThrough != firstOwed-1:
		s.t.Fatalf("AcknowledgedThrough = %d, want %d: %+v", got.AcknowledgedThrough, firstOwed-1, got)
	case isCaughtUp && got.Lag != uint64(len(model.owed)):
		s.t.Fatalf("Lag = %d, want %d: %+v", got.Lag, len(model.owed), got)
	case !isCaughtUp && got.Active && sub.startable() < MaxQueuedDeliveries:
		s.t.Fatalf("%d deliveries can start while messages wait, want a full window of %d: %+v",
			sub.startable(), MaxQueuedDeliveries, got)
	}
}

// checkBacklog compares the running totals with the messages that subscribers need.
func (s *simulation) checkBacklog() {
	var total, anonymous uint64
	for _, stream := range s.state().all {
		sizes := map[uint64]uint64{}
		for _, sub := range stream.subscriptions {
			for number := sub.record.GetNext(); number <= stream.record.GetLast(); number++ {
				m := stream.message(number)
				sizes[number] = chargedBytes(m.payloadSize, stream.messages.bodies[m.payloadSeq])
			}
		}
		for number, use := range stream.uses {
			if slices.ContainsFunc(use.deliveries, func(d *delivery) bool { return d.state != fsm.Dead }) {
				sizes[number] = chargedBytes(use.payloadSize, use.body)
			}
		}
		want := backlog{from: stream.backlog.from}
		for number, size := range sizes {
			want.bytes += size
			if number < stream.first() {
				want.heldBytes += size
			}
		}
		if stream.backlog != want {
			s.t.Fatalf("the backlog is %+v, want %+v", stream.backlog, want)
		}
		total += want.bytes
		anonymous += stream.anonymousBytes()
	}
	for _, state := range []*State{s.state(), s.restarting.state()} {
		if state.backlogBytes != total {
			s.t.Fatalf("backlogBytes = %d, want %d", state.backlogBytes, total)
		}
		if state.anonymousBytes != anonymous {
			s.t.Fatalf("anonymousBytes = %d, want %d", state.anonymousBytes, anonymous)
		}
	}
}

// checkStore checks that the store has exactly the payloads that are needed, and that they are all counted.
func (s *simulation) checkStore() {
	needed, wantBytes := map[string]bool{}, uint64(0)
	need := func(payloadSeq uint64, body *fsm.Body) {
		key := string(binary.BigEndian.AppendUint64(nil, payloadSeq))
		if !needed[key] {
			wantBytes += chargedBytes(uint32(len(s.store[storeKey{fsm.BucketPayload, key}])), body)
		}
		needed[key] = true
		if body != nil {
			needed[string(fsm.PartKey(body.Seq, 0))] = true
		}
	}
	for _, stream := range s.state().all {
		for number := stream.first(); number <= stream.record.GetLast(); number++ {
			m, _ := stream.Message(number)
			need(m.PayloadSeq, m.Body)
		}
	}
	for _, c := range s.calls() {
		need(c.PayloadSeq(), c.Body)
	}
	stored, unclaimedParts := map[string]bool{}, 0
	for k := range s.store {
		switch {
		case k.bucket != fsm.BucketPayload:
		case len(k.key) > 8 && !needed[k.key]:
			unclaimedParts++
		default:
			stored[k.key] = true
		}
	}
	if !maps.Equal(stored, needed) {
		s.t.Fatalf("keys of the stored payloads = %x, want %x",
			slices.Sorted(maps.Keys(stored)), slices.Sorted(maps.Keys(needed)))
	}
	if uploads, _ := s.machine.UploadSizes(); unclaimedParts != uploads {
		s.t.Fatalf("%d parts belong to no message, want %d, one for each upload", unclaimedParts, uploads)
	}
	used := s.state().UsedBytes()
	if used != wantBytes {
		s.t.Fatalf("streams use %d bytes, want %d", used, wantBytes)
	}
	if used > s.maxBytes {
		s.t.Fatalf("streams use %d bytes, want at most their capacity of %d", used, s.maxBytes)
	}
	if got := s.machine.TotalUsage(); got != (fsm.Usage{}) {
		s.t.Fatalf("usage of calls = %+v, want none", got)
	}
	for _, f := range s.machine.Counters() {
		if !f.IsBalanced() {
			s.t.Fatalf("unbalanced counters: %+v", f)
		}
	}
}
