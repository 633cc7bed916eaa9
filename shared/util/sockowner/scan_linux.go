package sockowner

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/prometheus/procfs"
)

func scan(ctx context.Context, groups []int) owners {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return scanWithLsof(ctx, groups)
	}
	groupByFile := map[string]int{}
	processes, _ := fs.AllProcs()
	tree := processTree{}
	for _, process := range processes {
		if stat, err := process.Stat(); err == nil {
			tree[process.PID] = processLinks{parent: stat.PPID, group: stat.PGRP}
		}
	}
	for _, process := range processes {
		group := tree.groupOf(process.PID, groups)
		if group == 0 {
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
			local, _ := netip.AddrFromSlice(row.LocalAddr)
			peer, _ := netip.AddrFromSlice(row.RemAddr)
			c := Conn{
				Client: netip.AddrPortFrom(local, uint16(row.LocalPort)),
				Server: netip.AddrPortFrom(peer, uint16(row.RemPort)),
			}.normalized()
			if row.Inode != 0 { // no process has the socket of a closed connection
				found[c] = max(found[c], groupByFile[fmt.Sprintf("socket:[%d]", row.Inode)])
			}
		}
	}
	return found
}
