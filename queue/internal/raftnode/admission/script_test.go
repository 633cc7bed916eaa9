package admission

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "rewrite the expected output in testdata/*.txt")

// TestScripts runs the scripts in testdata against one node named "a". They check its admission state, which
// decides whether it may accept log entries and vote. A script consists of blocks separated by empty lines;
// each block has input lines, "----", and the expected output. An input line is a command followed by
// key=value fields. The commands are:
//   - "start": start the node on a data directory. In the directory's identity file, identity= is the node
//     name, epoch= counts the starts, new marks a node that joins, and refilled means that a refill (the
//     leader copying its data into the directory) is still in progress. copy= is the epoch in the log's copy
//     of that file, log means that there is a Raft log, and at= is the node's term/last index. rejoin, join
//     and others= (the number of other members) are the node's settings.
//   - "members a,b,c+": set the membership; + marks a non-voter.
//   - "NAME says": deliver a status response from NAME. standing= is its admission state, cluster= its
//     cluster ID, at= its term/commit, and life= the ID of its current process. known= is the term/commit
//     that it remembers of node "a", and asker= is the role of "a" in the membership that NAME knows.
//   - "NAME leads": deliver, with the same fields, the status of a leader whose messages this node rejects.
//   - "filled": set the progress of the refill. seconds= is its duration so far, leader= the leader's
//     term/commit, applied= the node's applied index, and term= the term of the node's own entry at the
//     leader's commit index.
//   - "next": advance the admission state until it is stable.
//   - "take NAME": print which messages from NAME are accepted. silent means that a disk write is stalled,
//     and full that the disk is full.
func TestScripts(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	if len(files) == 0 {
		t.Fatal("testdata has no scripts, want at least one")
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
				t.Errorf("the output differs from %s; run with -update and review. Got:\n%s", file, got)
			}
		})
	}
}

func runScript(t *testing.T, script string) string {
	t.Helper()
	s := scriptRunner{t: t}
	var blocks []string
	for block := range strings.SplitSeq(strings.TrimRight(script, "\n"), "\n\n") {
		input, _, _ := strings.Cut(block, "\n----")
		var out strings.Builder
		out.WriteString(input + "\n")
		if !strings.HasPrefix(input, "#") || strings.Contains(input, "\n") {
			out.WriteString("----\n")
			for line := range strings.SplitSeq(input, "\n") {
				if !strings.HasPrefix(line, "#") {
					s.runLine(&out, line)
				}
			}
		}
		blocks = append(blocks, out.String())
	}
	return strings.Join(blocks, "\n")
}

// scriptRunner holds the state of the node under test while a script runs.
type scriptRunner struct {
	t      *testing.T
	node   Node
	refill RefillProgress // how far the leader has copied its data into the node's directory
}

func (s *scriptRunner) runLine(out *strings.Builder, line string) {
	words := strings.Fields(line)
	f := parseFields(words)
	switch {
	case words[0] == "start":
		s.startNode(out, f)
	case words[0] == "members":
		var servers []Server
		for name := range strings.SplitSeq(words[1], ",") {
			servers = append(servers, Server{Name: strings.TrimSuffix(name, "+"), Voter: !strings.HasSuffix(name, "+")})
		}
		s.node.SetMembers(servers)
	case words[0] == "filled":
		s.refill = RefillProgress{
			Elapsed:            time.Duration(f.parseUint("seconds")) * time.Second,
			LeaderProgress:     f.parseProgress("leader"),
			AppliedIndex:       f.parseUint("applied"),
			TermAtLeaderCommit: f.parseUint("term"),
		}
	case words[0] == "next":
		for {
			next, err := s.node.NextState(s.refill)
			if err != nil {
				fmt.Fprintf(out, "stops: %s\n", summarizeError(err))
				return
			}
			if next == s.node.State {
				fmt.Fprintf(out, "is %s, votes: %t\n", next, next.MayVote())
				return
			}
			fmt.Fprintf(out, "%s → %s\n", s.node.State, next)
			s.node.SetState(next)
		}
	case words[0] == "take":
		diskHealth := DiskHealth{WriteStalled: f["silent"] != "", DiskFull: f["full"] != ""}
		// The names are in the order of the MessageType constants. "The order to stand" is Raft's TimeoutNow,
		// which tells a node to start an election.
		for messageType, name := range []string{
			"a request for its vote", "the order to stand", "heartbeats", "entries", "a snapshot",
		} {
			fmt.Fprintf(out, "%s: %s\n",
				name, cmp.Or(errorText(s.node.CheckIncoming(MessageType(messageType), words[1], diskHealth)), "yes"))
		}
	case words[1] == "says":
		isNewlyForeign, err := s.node.HandleStatusResponse(words[0], s.ownStatus(), f.parseStatus())
		if err != nil {
			fmt.Fprintf(out, "stops: %s\n", summarizeError(err))
		} else if isNewlyForeign {
			fmt.Fprintf(out, "%s is of another cluster\n", words[0])
		}
	case words[1] == "leads":
		if !s.node.MustQueryLeader(words[0]) {
			fmt.Fprintln(out, "need not be asked")
			return
		}
		next, err := s.node.HandleLeaderStatus(words[0], s.ownStatus(), f.parseStatus())
		if err != nil {
			fmt.Fprintf(out, "stops: %s\n", summarizeError(err))
		} else if next != s.node.State {
			fmt.Fprintf(out, "%s → %s\n", s.node.State, next)
			s.node.SetState(next)
		}
	default:
		s.t.Fatalf("unknown input %q", line)
	}
}

func (s *scriptRunner) startNode(out *strings.Builder, f lineFields) {
	d := StartupFacts{
		Path:             "/data",
		NodeName:         "a",
		HasLog:           f["log"] != "",
		RejoinRequested:  f["rejoin"] != "",
		JoinRequested:    f["join"] != "",
		OtherMemberCount: int(f.parseUint("others")),
	}
	if name, ok := f["identity"]; ok {
		d.Identity = &Identity{
			NodeName:    name,
			DirectoryID: "d",
			ClusterID:   f["cluster"],
			Epoch:       f.parseUint("epoch"),
			IsRefilling: f["refilled"] != "",
			IsNewNode:   f["new"] != "",
		}
	}
	if epoch, ok := f["copy"]; ok {
		// The value is EPOCH, or DIRECTORY_ID/EPOCH to give the copy a directory ID other than "d".
		directory, number, hasDirectoryID := strings.Cut(epoch, "/")
		if !hasDirectoryID {
			directory = "d"
			number = epoch
		}
		n, _ := strconv.ParseUint(number, 10, 64)
		d.IdentityCopy = &IdentityCopy{DirectoryID: directory, Epoch: n}
	}
	state, err := d.InitialState()
	if err != nil {
		fmt.Fprintf(out, "does not start: %s\n", summarizeError(err))
		return
	}
	s.node = Node{Name: "a", Dir: "/data", ProgressAtStart: f.parseProgress("at")}
	s.node.SetState(state)
	fmt.Fprintf(out, "starts as %s\n", state)
}

// ownStatus returns the status that the node under test sends.
func (s *scriptRunner) ownStatus() Status {
	return Status{ClusterID: "ours", State: s.node.State.String()}
}

// summarizeError returns the error's category and its text without the advice for operators.
func summarizeError(err error) string {
	for name, sentinel := range map[string]error{
		"foreign": ErrForeignDir, "lost log": ErrLostLog, "older copy": ErrRolledBackDir,
	} {
		if errors.Is(err, sentinel) {
			summary, _, _ := strings.Cut(err.Error(), ". ")
			return name + ": " + summary
		}
	}
	return err.Error()
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// lineFields are the key=value pairs of an input line. A bare key has the value "yes".
type lineFields map[string]string

func parseFields(words []string) lineFields {
	f := lineFields{}
	for _, word := range words[1:] {
		key, value, ok := strings.Cut(word, "=")
		if !ok {
			value = "yes"
		}
		f[key] = value
	}
	return f
}

func (f lineFields) parseUint(key string) uint64 {
	n, _ := strconv.ParseUint(f[key], 10, 64)
	return n
}

// parseProgress parses a field of the form term/commit.
func (f lineFields) parseProgress(key string) (p Progress) {
	term, commit, _ := strings.Cut(f[key], "/")
	p.Term, _ = strconv.ParseUint(term, 10, 64)
	p.CommitIndex, _ = strconv.ParseUint(commit, 10, 64)
	return p
}

func (f lineFields) parseStatus() Status {
	return Status{
		ClusterID:         f["cluster"],
		State:             cmp.Or(f["standing"], "member"),
		Progress:          f.parseProgress("at"),
		Incarnation:       cmp.Or(f["life"], "1"),
		RequesterProgress: f.parseProgress("known"),
		RequesterSuffrage: Suffrage(f["asker"]),
	}
}
