package raftcmd

import (
	"hash/crc32"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// BenchmarkCodec encodes and decodes the Accept (with a 1 KB payload), Grant and Finish commands of 200
// calls. For comparison, it does the same with the most similar protobuf messages in shared/wire (ADR 37).
func BenchmarkCodec(b *testing.B) {
	const calls = 200
	id, payload := ID{1, 15: 2}, make([]byte, 1100)
	// CPU time, unlike wall time, is not inflated on a busy machine.
	cpuNanos := func() int64 {
		var used syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
			b.Fatal(err)
		}
		return used.Utime.Nano() + used.Stime.Nano()
	}
	report := func(b *testing.B, since int64) { b.ReportMetric(float64(cpuNanos()-since)/float64(b.N), "cpu-ns/op") }

	b.Run("own", func(b *testing.B) {
		var commands []Command
		for range calls {
			commands = append(commands, Accept{ID: id, Function: "fibonacci1", Payload: payload},
				Grant{ID: id, Session: 70_000, Replica: "fibonacci1-0", MaxAttempts: 4},
				Finish{ID: id, Fence: 80_000, Outcome: OutcomeSucceeded, Status: 200})
		}
		b.ReportAllocs()
		startCPU := cpuNanos()
		for b.Loop() {
			entry, err := Encode(Batch{NowUnixMs: 1, Commands: commands})
			if err != nil {
				b.Fatal(err)
			}
			if _, err := Decode(entry); err != nil {
				b.Fatal(err)
			}
		}
		report(b, startCPU)
	})

	b.Run("protobuf", func(b *testing.B) {
		var messages []proto.Message
		for range calls {
			messages = append(messages, &wire.Accept{Id: id[:], Function: "fibonacci1", Payload: payload},
				&wire.Grant{Id: id[:], Fence: 70_000, Replica: "fibonacci1-0", MaxTries: 4},
				&wire.TryResult{Id: id[:], Fence: 80_000, Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, Status: 200})
		}
		empty := []func() proto.Message{
			func() proto.Message { return &wire.Accept{} }, func() proto.Message { return &wire.Grant{} },
			func() proto.Message { return &wire.TryResult{} },
		}
		ends := make([]int, len(messages))
		b.ReportAllocs()
		startCPU := cpuNanos()
		for b.Loop() {
			size := 0
			for _, m := range messages {
				size += proto.Size(m)
			}
			entry := make([]byte, 0, size)
			for i, m := range messages {
				var err error
				entry, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(entry, m)
				if err != nil {
					b.Fatal(err)
				}
				ends[i] = len(entry)
			}
			sum, from := crc32.Checksum(entry, castagnoli), 0
			if sum != crc32.Checksum(entry, castagnoli) {
				b.Fatal("checksum mismatch")
			}
			for i, end := range ends {
				if err := proto.Unmarshal(entry[from:end], empty[i%len(empty)]()); err != nil {
					b.Fatal(err)
				}
				from = end
			}
		}
		report(b, startCPU)
	})
}
