package sockowner

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"syscall"

	"github.com/prometheus/procfs"
)

func scan(ctx context.Context, groups []int) owners {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return scanWithLsof(ctx, groups)
	}
	groupByFile := map[string]int{}
	processes, _ := fs.AllProcs()
	for _, process := range processes {
		group, err := syscall.Getpgid(process.PID)
		if err != nil || !slices.Contains(groups, group) {
			continue
		}
		files, _ := process.FileDescriptorTargets() // the process may have exited
		for _, file := range files {
			groupByFile[file] = group
		}
	}
	found := owners{}
	//nolint:staticcheck // deprecated in favor of netlink, which not every kernel offers
	for _, read := range []func() (procfs.NetTCP, error){fs.NetTCP, fs.NetTCP6} {
		table, _ := read() // there is none for IPv6 if that is turned off
		for _, row := range table {
			if addr, ok := netip.AddrFromSlice(row.LocalAddr); ok && row.Inode != 0 {
				local := netip.AddrPortFrom(addr.Unmap(), uint16(row.LocalPort))
				found[local] = max(found[local], groupByFile[fmt.Sprintf("socket:[%d]", row.Inode)])
			}
		}
	}
	return found
}
