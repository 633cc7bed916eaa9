package fsm

import (
	"cmp"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

var update = flag.Bool("update", false, "rewrite the expected output in testdata/*.txt")

// TestScripts runs the golden files in testdata. A file consists of blocks, separated by empty lines, each
// with an input, a "----" line and the expected output. The input is either "state", or "apply now=ms"
// followed by one command per line, which together form one log entry. Entries are numbered from 1, and call
// IDs are short words.
func TestScripts(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil {
		t.Fatalf("listing the scripts: %v", err)
	}
	if len(files) == 0 {
		t.Fatal("no scripts match testdata/*.txt")
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			content, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := runScript(t, string(content))
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o600); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != string(content) {
				t.Errorf("the output differs from %s: run with -update and review. Got:\n%s", file, got)
			}
		})
	}
}

// runScript executes a script, and returns it with the actual output in place of the expected one.
func runScript(t *testing.T, script string) string {
	t.Helper()
	s := scriptRunner{t: t, machine: New(), storedRecords: map[string]string{}}
	var out strings.Builder
	for block := range strings.SplitSeq(strings.TrimRight(script, "\n"), "\n\n") {
		input, _, hasOutput := strings.Cut(block, "\n----")
		if out.Len() > 0 {
			out.WriteString("\n")
		}
		out.WriteString(input + "\n")
		var lines []string
		for line := range strings.SplitSeq(input, "\n") {
			if line != "" && !strings.HasPrefix(line, "#") {
				lines = append(lines, line)
			}
		}
		if len(lines) == 0 && !hasOutput {
			continue // only comments
		}
		out.WriteString("----\n" + s.runBlock(lines))
	}
	return out.String()
}

// scriptRunner executes the blocks of one golden file against a machine.
type scriptRunner struct {
	t       *testing.T
	machine *Machine
	// storedRecords stands in for the store on disk: it holds the records that Apply has written, by
	// formatKey.
	storedRecords map[string]string
	entryIndex    uint64
}

func (s *scriptRunner) runBlock(lines []string) string {
	var out strings.Builder
	firstLine := parseFields(lines[0])
	switch firstLine[""] {
	case "state":
		s.printState(&out)
	case "apply":
		batch := raftcmd.Batch{NowUnixMs: firstLine.getInt("now")}
		for _, line := range lines[1:] {
			batch.Commands = append(batch.Commands, s.parseCommand(line))
		}
		s.entryIndex++
		results, changes, ops := s.machine.Apply(s.entryIndex, batch)
		fmt.Fprintf(&out, "entry %d\n", s.entryIndex)
		for _, r := range results {
			fmt.Fprintf(&out, "  %s\n", formatResult(r))
		}
		for _, c := range changes {
			fmt.Fprintf(&out, "  change %s\n", formatChange(c))
		}
		for _, o := range ops {
			key := formatKey(o)
			if o.Value == nil {
				delete(s.storedRecords, key)
			} else {
				s.storedRecords[key] = string(o.Value)
			}
			if o.Bucket != BucketMeta || string(o.Key) != "state" { // omitted, because every entry writes it
				fmt.Fprintf(&out, "  %s\n", formatOp(key, o))
			}
		}
	default:
		s.t.Fatalf("unknown input %q", lines[0])
	}
	return out.String()
}

func (s *scriptRunner) printState(out *strings.Builder) {
	m := s.machine
	for c := range m.UnfinishedCalls() {
		fmt.Fprintf(out, "%s\n", formatCall(c))
	}
	for c := range m.Finished() {
		fmt.Fprintf(out, "%s\n", formatCall(c))
	}
	for c := range m.DeadLetters() {
		fmt.Fprintf(out, "%s\n", formatCall(c))
	}
	for _, counters := range m.Counters() {
		fmt.Fprintf(out, "counters %s %+v\n", counters.Function, counters.Counters)
		if !counters.IsBalanced() {
			s.t.Errorf("counters are not balanced: %+v", counters)
		}
	}
	for _, session := range m.Sessions() {
		fmt.Fprintf(out, "session %s\n", formatSession(session))
	}
	for _, l := range m.Locks() {
		fmt.Fprintf(out, "lock %s session=%d token=%d\n", l.Name, l.Session, l.Token)
	}
	for _, a := range m.LastActivities() {
		fmt.Fprintf(out, "activity %s at=%d\n", a.Function, a.AtUnixMs)
	}
	for _, o := range m.Overrides() {
		fmt.Fprintf(out, "override %s replicas=%d until=%d\n", o.Function, o.Replicas, o.UntilUnixMs)
	}
	if m.InstallationID() != "" {
		fmt.Fprintf(out, "installation %s\n", m.InstallationID())
	}
	for _, u := range m.Uploads() {
		fmt.Fprintf(out, "upload %s\n", formatUpload(u))
	}
	if m.IdempotencyKeyCount() != 0 {
		fmt.Fprintf(out, "keys %d\n", m.IdempotencyKeyCount())
	}
	for c := range m.UnfinishedCalls() {
		if _, ok := s.storedRecords[fmt.Sprintf("payload/%d", c.Seq)]; !ok {
			s.t.Errorf("no payload for %s", formatCall(c))
		}
	}
}

// parseCommand parses one line of a script: the command's name, an optional operand (a call ID or the name of
// a session, lock or function), and key=value pairs.
func (s *scriptRunner) parseCommand(line string) raftcmd.Command {
	f := parseFields(line)
	words := strings.Fields(line)
	operand := ""
	if len(words) > 1 && !strings.Contains(words[1], "=") {
		operand = words[1]
	}
	switch words[0] {
	// "keep" is how long the response is retained. "key" is an idempotency key, which expires at "until".
	// "outside" marks a call from an external caller. "parts", "size" and "sum" describe an uploaded body.
	case "accept":
		o := raftcmd.AcceptOptions{
			NotBeforeUnixMs:     f.getInt("notbefore"),
			ExpireUnixMs:        f.getInt("expire"),
			ResponseRetentionMs: uint64(f.getInt("keep")),
			Key:                 f["key"],
			KeyExpiresUnixMs:    f.getInt("until"),
			MaxKeys:             uint64(f.getInt("maxkeys")),
		}
		copy(o.RequestHash[:], f["hash"])
		var caller raftcmd.Caller
		copy(caller[:], f["caller"])
		return raftcmd.Accept{
			ID:            scriptID(operand),
			Function:      f["fn"],
			Payload:       []byte(f["payload"]),
			AcceptOptions: o,
			External:      f["outside"] != "",
			Caller:        caller,
			Body: raftcmd.Body{
				Parts:    uint32(f.getInt("parts")),
				Size:     uint64(f.getInt("size")),
				Checksum: uint32(f.getInt("sum")),
			},
		}
	case "part":
		return raftcmd.PutPart{
			ID:         scriptID(operand),
			Session:    uint64(f.getInt("session")),
			Number:     uint32(f.getInt("n")),
			Data:       []byte(f["data"]),
			MaxBytes:   uint64(f.getInt("maxbytes")),
			MaxUploads: uint64(f.getInt("maxuploads")),
		}
	case "drop":
		return raftcmd.DropUpload{ID: scriptID(operand), LastPartIndex: uint64(f.getInt("index"))}
	// A grant starts an attempt, and assigns it to the session of an edge.
	case "grant":
		return raftcmd.Grant{
			ID:          scriptID(operand),
			Session:     uint64(f.getInt("session")),
			Replica:     f["replica"],
			MaxAttempts: uint32(f.getInt("max")),
		}
	case "finish":
		outcome := map[string]raftcmd.Outcome{
			"succeeded": raftcmd.OutcomeSucceeded, "retry": raftcmd.OutcomeRetry, "dead": raftcmd.OutcomeDead,
			"awaiting": raftcmd.OutcomeAwaitingCallback, "released": raftcmd.OutcomeReleased,
			"postponed": raftcmd.OutcomePostponed,
		}[f["outcome"]]
		return raftcmd.Finish{
			ID:                scriptID(operand),
			Fence:             uint64(f.getInt("fence")),
			Outcome:           outcome,
			Status:            uint32(f.getInt("status")),
			Error:             f["error"],
			NextAttemptUnixMs: f.getInt("next"),
			Response:          []byte(f["answer"]),
		}
	case "bury": // turn a call into a dead letter
		return raftcmd.Expire{ID: scriptID(operand), Error: f["error"]}
	// These requeue or delete dead letters.
	case "redrive", "purge":
		selector := raftcmd.DeadLetterSelector{
			Function:       f["fn"],
			ID:             scriptID(operand),
			MaxFinishOrder: uint64(f.getInt("upto")),
			Limit:          uint32(f.getInt("limit")),
		}
		if words[0] == "redrive" {
			return raftcmd.Redrive{DeadLetterSelector: selector}
		}
		return raftcmd.Purge{DeadLetterSelector: selector}
	case "cancel":
		return raftcmd.Cancel{ID: scriptID(operand)}
	case "open":
		return raftcmd.OpenSession{Name: operand, Incarnation: f["inc"], Kind: uint8(f.getInt("kind")), Address: f["address"]}
	case "close":
		return raftcmd.EndSession{Session: uint64(f.getInt("session"))}
	case "expire":
		return raftcmd.EndSession{Session: uint64(f.getInt("session")), Expired: true}
	case "lock":
		return raftcmd.AcquireLock{Lock: operand, Session: uint64(f.getInt("session"))}
	case "unlock":
		return raftcmd.ReleaseLock{Lock: operand, Session: uint64(f.getInt("session"))}
	case "active":
		return raftcmd.RecordActivity{Activities: []raftcmd.Activity{{Function: operand, AtUnixMs: f.getInt("at")}}}
	case "override":
		return raftcmd.SetOverride{Function: operand, Replicas: int32(f.getInt("replicas")), UntilUnixMs: f.getInt("until")}
	case "forget": // garbage collection
		return raftcmd.CollectGarbage{
			FinishedBeforeUnixMs: f.getInt("before"),
			DeadBeforeUnixMs:     f.getInt("dead"),
			MaxFinishedCalls:     uint64(f.getInt("keep")),
			MaxDeadLetters:       uint64(f.getInt("keepdead")),
			Limit:                uint32(f.getInt("limit")),
		}
	case "install":
		return raftcmd.SetInstallation{ID: operand}
	}
	s.t.Fatalf("unknown command %q", line)
	return nil
}

type scriptFields map[string]string

// parseFields returns the key=value pairs of a line, and its first word under the empty key.
func parseFields(line string) scriptFields {
	f := scriptFields{}
	for i, word := range strings.Fields(line) {
		if i == 0 {
			f[""] = word
		} else if key, value, ok := strings.Cut(word, "="); ok {
			f[key] = value
		}
	}
	return f
}

// getInt returns a field's value as a number, or 0 if it is missing or not a number.
func (f scriptFields) getInt(key string) int64 {
	value, _ := strconv.ParseInt(cmp.Or(f[key], "0"), 10, 64)
	return value
}

// scriptID returns the call ID for a short word in a script.
func scriptID(word string) (id raftcmd.ID) {
	copy(id[:], word)
	return id
}

func formatID(id raftcmd.ID) string { return strings.TrimRight(string(id[:]), "\x00") }

var (
	// The names that the golden files use, indexed by result code and by State. "Waiting" stands for Delayed.
	codeNames  = []string{"ok", "not found", "conflict", "stale", "invalid", "full"}
	stateNames = []string{"new", "Queued", "Running", "Awaiting", "Waiting", "Succeeded", "Dead", "Cancelled"}
)

func formatResult(r Result) string {
	out := codeNames[r.Code]
	// The golden files print the issued session ID, lock token or fencing token as "index".
	if r.IssuedID != 0 {
		out += fmt.Sprintf(" index=%d", r.IssuedID)
	}
	if r.IsDuplicate {
		out += " repeated"
		if r.ID != (raftcmd.ID{}) {
			out += "=" + formatID(r.ID)
		}
	}
	if r.Count != 0 {
		out += fmt.Sprintf(" count=%d", r.Count)
	}
	if r.HasMore {
		out += " more"
	}
	if r.Detail != "" {
		out += " (" + r.Detail + ")"
	}
	return out
}

func formatCall(c Call) string {
	var out strings.Builder
	fmt.Fprintf(&out, "%s #%d %s %s try=%d/%d", formatID(c.ID), c.Seq, c.Function, stateNames[c.State], c.Attempts,
		c.MaxAttempts)
	for _, field := range []struct {
		name  string
		value int64
	}{
		{"enqueued", c.EnqueuedUnixMs}, {"started", c.StartedUnixMs}, {"next", c.NextAttemptUnixMs},
		{"finished", c.FinishedUnixMs},
		{"expire", c.ExpireUnixMs}, {"answer", int64(c.ResponseSeq)}, {"kept", c.ResponseExpiresUnixMs},
		{"status", int64(c.LastStatus)}, {"session", int64(c.Session)}, {"fence", int64(c.Fence)},
	} {
		if field.value != 0 {
			fmt.Fprintf(&out, " %s=%d", field.name, field.value)
		}
	}
	if b := c.Body; b != nil {
		fmt.Fprintf(&out, " body=#%d/%dx%d size=%d sum=%d", b.Seq, b.Parts, b.PartSize, b.Size, b.Checksum)
	}
	if c.Replica != "" {
		fmt.Fprintf(&out, " replica=%s", c.Replica)
	}
	if c.LastError != "" {
		fmt.Fprintf(&out, " error=%q", c.LastError)
	}
	return out.String()
}

func formatUpload(u Upload) string {
	out := fmt.Sprintf("%s session=%d parts=%d bytes=%d index=%d",
		formatID(u.ID), u.Session, u.Parts, u.Bytes, u.LastPartIndex)
	if u.Ended {
		out += " ended"
	}
	return out
}

func formatSession(s Session) string {
	out := fmt.Sprintf("%d %s/%s", s.ID, s.Name, s.Incarnation)
	// "vanished" is the golden files' word for a session that timed out.
	if s.Expired {
		out += fmt.Sprintf(" vanished at=%d", s.EndedUnixMs)
	}
	if s.Ended {
		out += " ended"
	}
	return out
}

func formatChange(c Change) string {
	switch c.Topic {
	case TopicCall:
		return fmt.Sprintf("%s→%s: %s", stateNames[c.PreviousState], stateNames[c.Call.State], formatCall(c.Call))
	case TopicSession:
		return "session " + formatSession(*c.Session)
	case TopicLock:
		return fmt.Sprintf("lock %s session=%d token=%d", c.Lock.Name, c.Lock.Session, c.Lock.Token)
	case TopicOverride:
		return fmt.Sprintf("override %s replicas=%d until=%d",
			c.Override.Function, c.Override.Replicas, c.Override.UntilUnixMs)
	case TopicUpload:
		return "upload " + formatUpload(*c.Upload)
	default:
		return "installation"
	}
}

var bucketNames = []string{
	"meta", "call", "payload", "function", "session", "lock", "activity", "override", "key", "upload",
}

// formatKey returns the bucket and key of the record that o writes or deletes.
func formatKey(o Op) string {
	switch o.Bucket {
	case BucketUpload:
		return fmt.Sprintf("%s/%s", bucketNames[o.Bucket], formatID(raftcmd.ID(o.Key)))
	case BucketCall, BucketPayload, BucketSession:
		// The key of a body part is a sequence number (8 bytes) followed by the part number (4 bytes).
		if len(o.Key) == 12 {
			return fmt.Sprintf("%s/%d.%d", bucketNames[o.Bucket], binary.BigEndian.Uint64(o.Key),
				binary.BigEndian.Uint32(o.Key[8:]))
		}
		return fmt.Sprintf("%s/%d", bucketNames[o.Bucket], binary.BigEndian.Uint64(o.Key))
	case BucketIdempotencyKey:
		return fmt.Sprintf("%s/%.4x", bucketNames[o.Bucket], o.Key)
	default:
		return fmt.Sprintf("%s/%s", bucketNames[o.Bucket], o.Key)
	}
}

func formatOp(key string, o Op) string {
	if o.Value == nil {
		return "delete " + key
	}
	return fmt.Sprintf("put %s (%d bytes)", key, len(o.Value))
}
