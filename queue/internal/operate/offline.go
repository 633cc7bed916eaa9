package operate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/operate/backup"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
)

const inspectHelp = `Reads the data directory of a stopped node (PATH, --data-dir or QUEUE_DATA_DIR), or a backup file: whose it is, the range of
its log, its snapshots, the membership it knows, and the state after its last entry with a hash that is equal on every node with
the same state; and what a node would refuse the directory for (docs/operations.md). Changes nothing. It is read in a copy, in the system's directory for temporary files, which must hold as much.
The last entries of a log may be ones that no majority has.
`

const recoverHelp = `Makes the node of this data directory the only member of its cluster, when the majority is lost for good. Use the survivor whose
log reaches furthest ('queue inspect' on each). Asks for the installation id. Copy the directory first.

What may be lost: what was accepted with the majority that is lost and had not reached this node. What had reached this node and
was never committed becomes committed. Never start an old node again on its old data directory: two of them would be the old
cluster. Empty their directories, and add them under new names (queue add).
`

// inspectReport describes a data directory or a backup file. `queue inspect --json` prints it.
type inspectReport struct {
	Backup       *backup.Header   `json:"Backup,omitempty"`
	Directory    *directoryReport `json:"Directory,omitempty"`
	Installation string           `json:"Installation"` // empty if no ID has been assigned yet
	Index        uint64           `json:"Index"`        // last log entry applied to the state
	Hash         string           `json:"Hash"`         // hash of the state
	Functions    []functionCounts `json:"Functions"`    // sorted by name
}

// directoryReport describes the Raft log, snapshots and membership in a data directory.
type directoryReport struct {
	Path            string                  `json:"Path"`
	Node            string                  `json:"Node"`
	Term            uint64                  `json:"Term"`
	VotedTerm       uint64                  `json:"VotedTerm"`
	VotedFor        string                  `json:"VotedFor"`
	FirstLog        uint64                  `json:"FirstLog"`
	LastLog         uint64                  `json:"LastLog"`
	LogTerm         uint64                  `json:"LogTerm"`
	LogFileBytes    int64                   `json:"LogFileBytes"`
	LogPayloadBytes int64                   `json:"LogPayloadBytes"`
	Snapshots       []raftnode.SnapshotInfo `json:"Snapshots"`
	Members         []raftnode.Member       `json:"Members"`
	MembersIndex    uint64                  `json:"MembersIndex"`
	Problems        []string                `json:"Problems"` // why a node would refuse it, or what may be missing
}

// functionCounts holds the call counters of one function.
type functionCounts struct {
	Function  string `json:"Function"`
	Queued    uint64 `json:"Queued"`
	Running   uint64 `json:"Running"`
	Awaiting  uint64 `json:"Awaiting"`
	Waiting   uint64 `json:"Waiting"`
	Accepted  uint64 `json:"Accepted"`
	Redriven  uint64 `json:"Redriven"`
	Succeeded uint64 `json:"Succeeded"`
	Dead      uint64 `json:"Dead"`
	Cancelled uint64 `json:"Cancelled"`
	Conserved bool   `json:"Conserved"` // the counters add up, so no call was lost
}

func runInspect(_ context.Context, c *invocation) error {
	path := c.dataDir
	switch len(c.positional) {
	case 0:
	case 1:
		path = c.positional[0]
	default:
		return usagef("expected one PATH, got %d", len(c.positional))
	}
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("looking at %s: %w", path, err)
	}
	var report *inspectReport
	if info.IsDir() {
		report, err = c.inspectDirectory(path)
	} else {
		report, err = c.inspectBackup(path)
	}
	if err != nil {
		return err
	}
	if c.json {
		err = c.printJSON(report)
	} else {
		c.printInspectReport(report)
	}
	if d := report.Directory; err == nil && d != nil && len(d.Problems) > 0 {
		return fmt.Errorf("%s is not as it should be; docs/operations.md says what to do about it", d.Path)
	}
	return err
}

// withTempDir calls use with an empty temporary directory and removes the directory afterwards.
func withTempDir(use func(dir string) error) (err error) {
	dir, err := os.MkdirTemp("", "queue-inspect-")
	if err != nil {
		return fmt.Errorf("making a scratch directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	return use(dir)
}

func (i *invocation) inspectDirectory(path string) (out *inspectReport, err error) {
	err = withTempDir(func(scratch string) error {
		r, err := raftnode.Inspect(path, scratch, i.log)
		if err != nil {
			return err
		}
		out = newInspectReport(r.State, r.StateIndex)
		problems := []string{}
		for _, p := range r.Problems {
			problems = append(problems, p.Error())
		}
		out.Directory = &directoryReport{
			Problems: problems,
			Path:     path, Node: r.Name, Term: r.Term, VotedTerm: r.VotedTerm, VotedFor: r.VotedFor, FirstLog: r.FirstLog,
			LastLog: r.LastLog,
			LogTerm: r.LogTerm, LogFileBytes: r.LogFileBytes, LogPayloadBytes: r.LogPayloadBytes,
			Snapshots: append([]raftnode.SnapshotInfo{}, r.Snapshots...),
			Members:   append([]raftnode.Member{}, r.Members...), MembersIndex: r.MembersIndex,
		}
		return nil
	})
	return out, err
}

func (i *invocation) inspectBackup(path string) (out *inspectReport, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("opening the backup: %w", err)
	}
	defer f.Close()
	content, err := backup.NewReader(f)
	if err != nil {
		return nil, err
	}
	err = withTempDir(func(scratch string) error {
		state, err := raftnode.ReadState(content, content.Header.Index, scratch, i.log)
		if err != nil {
			return err
		}
		out = newInspectReport(state, content.Header.Index)
		out.Backup = &content.Header
		return nil
	})
	return out, err
}

func newInspectReport(state *fsm.Machine, index uint64) *inspectReport {
	out := &inspectReport{
		Installation: state.Installation(), Index: index, Hash: fmt.Sprintf("%016x", state.Hash()),
		Functions: []functionCounts{},
	}
	for _, f := range state.Counters() {
		out.Functions = append(out.Functions, functionCounts{
			Function: f.Function, Queued: f.Queued, Running: f.Running, Awaiting: f.Awaiting, Waiting: f.Waiting,
			Accepted: f.Accepted,
			Redriven: f.Redriven, Succeeded: f.Succeeded, Dead: f.Dead, Cancelled: f.Cancelled, Conserved: f.IsBalanced(),
		})
	}
	return out
}

func (i *invocation) printInspectReport(report *inspectReport) {
	if b := report.Backup; b != nil {
		i.printLine("backup by %s (%s) at %s: entry %d, term %d, %d bytes, checksum right", b.Node, b.Version,
			time.UnixMilli(b.CreatedUnixMs).UTC().Format(time.RFC3339), b.Index, b.Term, b.Size)
	}
	if d := report.Directory; d != nil {
		node := d.Node
		if node == "" {
			node = "nobody yet"
		}
		i.printLine("%s belongs to %s", d.Path, node)
		i.printLine("term %d, voted for %q in term %d", d.Term, d.VotedFor, d.VotedTerm)
		i.printLine("log %d to %d (last term %d), file of %d bytes", d.FirstLog, d.LastLog, d.LogTerm, d.LogFileBytes)
		i.printLine("payloads that the state has in the log only: %d bytes", d.LogPayloadBytes)
		for _, s := range d.Snapshots {
			i.printLine("snapshot %s: entry %d, term %d, %d bytes", s.ID, s.Index, s.Term, s.Size)
		}
		for _, m := range d.Members {
			role := "voter"
			if !m.Voter {
				role = "non-voter"
			}
			i.printLine("member since entry %d: %s, %s, raft %s api %s routes %s",
				d.MembersIndex, m.Name, role, m.RaftAddress, m.APIAddress, m.RoutesAddress)
		}
	}
	if d := report.Directory; d != nil {
		for _, p := range d.Problems {
			i.printLine("PROBLEM: %s", p)
		}
	}
	i.printLine("installation %s, state after entry %d, hash %s", report.Installation, report.Index, report.Hash)
	t := tabwriter.NewWriter(i.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t,
		"FUNCTION\tQUEUED\tRUNNING\tAWAITING\tWAITING\tACCEPTED\tREDRIVEN\tSUCCEEDED\tDEAD\tCANCELLED\tCONSERVED")
	for _, f := range report.Functions {
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%v\n", f.Function, f.Queued, f.Running, f.Awaiting,
			f.Waiting, f.Accepted,
			f.Redriven, f.Succeeded, f.Dead, f.Cancelled, f.Conserved)
	}
	_ = t.Flush() // a failed write to the terminal cannot be reported
}

func runRecover(_ context.Context, c *invocation) error {
	if err := c.requireNoArgs(); err != nil {
		return err
	}
	report, err := c.inspectDirectory(c.dataDir)
	if err != nil {
		return err
	}
	c.printInspectReport(report)
	d := report.Directory
	if report.Installation == "" {
		return errors.New("the directory holds no installation: there is nothing to go on with")
	}
	c.printLine("")
	node := d.Node
	if node == "" {
		node = c.Name // the identity file is lost, so fall back to QUEUE_NAME
	}
	c.printLine("%s becomes the only member, with everything up to entry %d. "+
		"Lost is what the others had above it; nobody can say how much.", node, report.Index)
	c.printLine("The data directories of the other members must never be started again: " +
		"empty them, and add the nodes under new names.")
	confirmation := c.installation
	if confirmation == "" {
		fmt.Fprint(c.Out, "Type the installation id to go on: ")
		confirmation, err = bufio.NewReader(c.In).ReadString('\n')
		if err != nil && confirmation == "" {
			return fmt.Errorf("reading the installation id: %w", err)
		}
	}
	if strings.TrimSpace(confirmation) != report.Installation {
		return errors.New("that is not the installation id: nothing was changed")
	}
	var self raftnode.Member
	for _, m := range c.Members {
		if m.Name == node {
			self = m
		}
	}
	result, err := raftnode.Recover(c.dataDir, self, c.log)
	if err != nil {
		return err
	}
	c.printLine("%s is alone, at entry %d of term %d. Start it, look at it with `queue status`, "+
		"then `queue add` the others.", result.Member.Name, result.Index, result.Term)
	return nil
}
