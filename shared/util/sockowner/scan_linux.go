package sockowner

import (
	"net/netip"

	"github.com/prometheus/procfs"
)

func scan(groups []int) owners {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return scanWithLsof(groups)
	}
	groupByInode := map[uint64]int{}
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
		for _, inode := range socketInodes(process) {
			groupByInode[inode] = group
		}
	}
	found := owners{}
	table, _ := readTCPTables() // there is none for IPv6 if that is turned off
	for _, row := range table {
		local, _ := netip.AddrFromSlice(row.LocalAddr)
		peer, _ := netip.AddrFromSlice(row.RemAddr)
		c := Conn{
			Client: netip.AddrPortFrom(local, uint16(row.LocalPort)),
			Server: netip.AddrPortFrom(peer, uint16(row.RemPort)),
		}.normalized()
		if row.Inode != 0 { // no process has the socket of a closed connection
			found[c] = max(found[c], groupByInode[row.Inode])
		}
	}
	return found
}
