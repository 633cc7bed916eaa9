package admission

import "fmt"

// Identity is the content of a data directory's identity file.
type Identity struct {
	Node      string
	Directory string // random ID, chosen when the directory is created
	Cluster   string // installation ID; empty if not known yet
	// Epoch counts how often a node has started on the directory.
	Epoch uint64
	// Refilling is set while the leader fills the directory. New is set in addition if no node of this name
	// was a voter when the directory was created.
	Refilling, New bool
}

// IdentityCopy is the copy of the identity that is stored with the Raft log. It is written before the
// identity file, so its epoch may be one ahead but never behind.
type IdentityCopy struct {
	Directory string `json:"directory"`
	Epoch     uint64 `json:"epoch"`
}

// Directory describes what a node finds in its data directory at startup, and the settings that apply if the
// directory is empty.
type Directory struct {
	Path         string
	Node         string        // name of the starting node
	Identity     *Identity     // nil if there is no identity file
	IdentityCopy *IdentityCopy // nil if the log has no copy
	HasLog       bool

	Rejoin       bool // an operator has discarded the lost directory, so the leader should fill this one
	Join         bool // the node is to be added to a cluster
	OtherMembers int  // number of other members in the settings
}

// InitialState returns the state in which the node starts, or an error if it must not start.
func (d Directory) InitialState() (State, error) {
	i := d.Identity
	switch {
	case i != nil && i.Node != d.Node:
		return 0, fmt.Errorf("%s belongs to %q, this node is %q: give each node its own directory back: %w",
			d.Path, i.Node, d.Node, ErrForeignDir)
	case i == nil && !d.HasLog:
		return d.initialStateIfEmpty(), nil
	case i != nil && i.Refilling && i.Epoch == 0: // an operator has just run `queue rejoin`
		return Refilling, nil
	}
	if err := CheckIdentity(i, d.IdentityCopy); err != nil {
		return 0, d.refusalError(err)
	}
	switch {
	case i == nil:
		return Unconfirmed, nil
	case !d.HasLog && !i.Refilling:
		return 0, d.refusalError(fmt.Errorf("the raft log is empty although %q has run in the directory: %w",
			i.Node, ErrLostLog))
	case i.New:
		return New, nil
	case i.Refilling:
		return Refilling, nil
	}
	return Unconfirmed, nil
}

func (d Directory) refusalError(cause error) error {
	cluster := ""
	if d.Identity != nil {
		cluster = d.Identity.Cluster
	}
	return fmt.Errorf("%s: %w. %s", d.Path, cause, RejoinAdvice(cluster))
}

func (d Directory) initialStateIfEmpty() State {
	switch {
	case d.Rejoin:
		return Refilling
	case d.Join:
		return Waiting
	case d.OtherMembers == 0:
		return Unconfirmed // the node bootstraps a single-node cluster
	default:
		return Empty
	}
}

// CheckIdentity returns an error if the identity file and the log's copy come from different directories or
// different starts. It returns nil if they match, or if the first start ended before it had written both.
func CheckIdentity(i *Identity, c *IdentityCopy) error {
	switch {
	case i == nil && c != nil && c.Epoch > 1:
		return fmt.Errorf("there is a raft log and no identity file: %w", ErrLostLog)
	case i == nil:
		return nil
	case c == nil:
		return fmt.Errorf("there is no raft log although %q has run in the directory: %w", i.Node, ErrLostLog)
	case c.Directory != i.Directory:
		return fmt.Errorf("the raft log is of another directory than the identity file: %w", ErrForeignDir)
	case c.Epoch != i.Epoch && c.Epoch != i.Epoch+1:
		return fmt.Errorf("the raft log is of start %d, the identity file of start %d: %w", c.Epoch, i.Epoch, ErrOlderCopy)
	}
	return nil
}
