package sockowner

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// NewFinder returns a Finder that calls listGroups for each lookup. Orphans of those groups are found if the parent of
// this program has adopted them, as the local supervisor does.
//
// A lookup asks the kernel for the one socket, and looks for it only in the groups' processes. Its cost therefore does
// not depend on what else runs.
func NewFinder(listGroups func(context.Context) ([]int, error)) *Finder {
	return &Finder{find: func(ctx context.Context, c Conn) (int, error) {
		groups, err := listGroups(ctx)
		if err != nil || len(groups) == 0 {
			return 0, err
		}
		return kernelFeatures().findGroup(c, groups)
	}}
}

// kernel says which optional interfaces Linux was built with. Without them, a lookup reads tables of the whole system.
type kernel struct{ hasSockDiag, listsChildren bool }

var kernelFeatures = sync.OnceValue(func() kernel {
	// A kernel without tcp_diag finds no socket at all, not even the listener that has accepted the connection.
	listeners, _ := listListenersFromNetlink()
	_, err := os.Stat("/proc/thread-self/children")
	return kernel{hasSockDiag: len(listeners) > 0, listsChildren: err == nil}
})

// findGroup returns the group whose processes hold the client's end of c, or 0.
func (k kernel) findGroup(c Conn, groups []int) (int, error) {
	inode, err := k.findInode(c)
	if inode == 0 {
		return 0, err
	}
	childrenOf := k.newChildLister()
	if group := findHolder(inode, groups, groups, childrenOf); group != 0 { // a group's ID is that of its leader
		return group, nil
	}
	orphans := slices.DeleteFunc(childrenOf(os.Getppid()), func(pid int) bool { return slices.Contains(groups, pid) })
	return findHolder(inode, orphans, groups, childrenOf), nil
}

// findInode returns the inode of the client's socket, or 0 if no process has it open.
func (k kernel) findInode(c Conn) (uint64, error) {
	if !k.hasSockDiag {
		for range 2 { // a table that changes can omit a row
			if inode := findInodeInProc(c); inode != 0 {
				return inode, nil
			}
		}
		return 0, nil
	}
	inode, state, err := querySocket(c.Client, c.Server)
	if errors.Is(err, unix.ENOENT) || state == stateListen {
		return 0, nil
	}
	return inode, err
}

// newChildLister returns a function that lists the children of a process.
func (k kernel) newChildLister() func(pid int) []int {
	if k.listsChildren {
		return func(pid int) []int {
			children, _ := ListChildren(pid) // none if the process has exited
			return children
		}
	}
	children := map[int][]int{}
	processes, _ := procfs.AllProcs() // after an error, no child is found
	for _, process := range processes {
		if stat, err := process.Stat(); err == nil {
			children[stat.PPID] = append(children[stat.PPID], process.PID)
		}
	}
	return func(pid int) []int { return slices.Clone(children[pid]) }
}

// findHolder searches those of roots that are in one of groups, and their descendants, for a process that has the
// socket open. It returns the group of that process or of its nearest ancestor, or 0. Programs such as timeout give
// their child a group of its own.
func findHolder(inode uint64, roots, groups []int, childrenOf func(pid int) []int) int {
	type candidate struct{ pid, ancestorsGroup int }
	var pending []candidate
	for _, pid := range roots {
		pending = append(pending, candidate{pid: pid})
	}
	isVisited := map[int]bool{} // reused IDs could form a loop
	for i := 0; i < len(pending); i++ {
		pid, group := pending[i].pid, pending[i].ancestorsGroup
		if own, err := unix.Getpgid(pid); err == nil && slices.Contains(groups, own) {
			group = own
		}
		if group == 0 || isVisited[pid] {
			continue
		}
		isVisited[pid] = true
		if process, err := procfs.NewProc(pid); err == nil && slices.Contains(socketInodes(process), inode) {
			return group
		}
		for _, child := range childrenOf(pid) {
			pending = append(pending, candidate{pid: child, ancestorsGroup: group})
		}
	}
	return 0
}
