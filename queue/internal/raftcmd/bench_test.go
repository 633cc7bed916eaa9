package raftcmd

import (
	"hash/crc32"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// BenchmarkCodec encodes and decodes the commands of 200 calls with this package's own encoding. Each call
// has three: Accept enqueues it with a 1 KB payload, Grant starts an attempt, and Finish records the result.
// For comparison, the benchmark does the same with the most similar protobuf messages in shared/wire, where
// TryResult corresponds to Finish.
func BenchmarkCodec(b *testing.B) {
	const calls = 200
	id, payload := ID{1, 15: 2}, make([]byte, 1100)
	// CPU time, unlike wall time, is not inflated on a busy machine.
	cpuNanos := func() int64 {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		return usage.Utime.Nano() + usage.Stime.Nano()
	}
	reportCPU := func(b *testing.B, startCPU int64) {
		b.ReportMetric(float64(cpuNanos()-startCPU)/float64(b.N), "cpu-ns/op")
	}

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
		reportCPU(b, startCPU)
	})

	b.Run("protobuf", func(b *testing.B) {
		var messages []proto.Message
		for range calls {
			messages = append(messages, &wire.Accept{Id: id[:], Function: "fibonacci1", Payload: payload},
				&wire.Grant{Id: id[:], Fence: 70_000, Replica: "fibonacci1-0", MaxTries: 4},
				&wire.TryResult{Id: id[:], Fence: 80_000, Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, Status: 200})
		}
		newMessageFuncs := []func() proto.Message{
			func() proto.Message { return &wire.Accept{} }, func() proto.Message { return &wire.Grant{} },
			func() proto.Message { return &wire.TryResult{} },
		}
		endOffsets := make([]int, len(messages))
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
				endOffsets[i] = len(entry)
			}
			// Compute the checksum twice, as Encode and Decode do.
			sum, start := crc32.Checksum(entry, castagnoli), 0
			if sum != crc32.Checksum(entry, castagnoli) {
				b.Fatal("checksum mismatch")
			}
			for i, end := range endOffsets {
				if err := proto.Unmarshal(entry[start:end], newMessageFuncs[i%len(newMessageFuncs)]()); err != nil {
					b.Fatal(err)
				}
				start = end
			}
		}
		reportCPU(b, startCPU)
	})
}
