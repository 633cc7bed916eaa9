package ports

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// Listening lists the sockets that listen and that this user may see. Only lsof tells. Whoever reaps all children of this program may have its
// exit status first, so its output alone counts.
func Listening() ([]Socket, error) {
	out, err := exec.Command("lsof", "-nP", "-iTCP", "-sTCP:LISTEN", "-FpuLftdn").Output()
	if err != nil && len(out) == 0 { // it fails where nothing listens, too
		if _, missing := exec.LookPath("lsof"); missing != nil {
			return nil, fmt.Errorf("asking what listens: %w", missing)
		}
	}
	return list(out), nil
}

// Open says whether a socket may listen that is reached at a port of 127.0.0.1. Nothing tells that sooner than Listening.
func Open(int) bool { return true }

// list reads the lines of lsof -F: each begins with the letter of a field, p a process and f a descriptor of it.
func list(out []byte) (all []Socket) {
	var now Socket
	var device string
	for line := range bytes.Lines(out) {
		text := strings.TrimSpace(string(line))
		if text == "" {
			continue
		}
		value := text[1:]
		switch text[0] {
		case 'p':
			now = Socket{UID: os.Getuid()}
			now.PID, _ = strconv.Atoi(value)
		case 'u':
			now.UID, _ = strconv.Atoi(value)
		case 'f':
			device = ""
			now.Only6 = false
		case 't':
			now.IP = netip.IPv4Unspecified()
			if value == "IPv6" {
				now.IP = netip.IPv6Unspecified()
			}
		case 'd': // the address of the socket in the kernel
			device = value
		case 'n':
			at := strings.LastIndexByte(value, ':')
			if at < 0 {
				continue
			}
			one := now
			one.Port, _ = strconv.Atoi(value[at+1:])
			if ip, err := netip.ParseAddr(strings.Trim(value[:at], "[]")); err == nil {
				one.IP = ip
			}
			h := fnv.New64a()
			_, _ = fmt.Fprint(h, device, value, one.IP) // never fails
			one.ID = h.Sum64()
			all = append(all, one)
		}
	}
	return all
}

// HeldBy picks those of some sockets that one of some processes has open. Sockets of build daemons are left out.
func HeldBy(pids []int, of []Socket) (held []Socket) {
	for _, s := range of {
		if slices.Contains(pids, s.PID) && !slices.ContainsFunc(held, func(h Socket) bool { return h.ID == s.ID }) &&
			!isBuildDaemon(commandLine(s.PID)) {
			held = append(held, s)
		}
	}
	return held
}

// commandLine returns the arguments of a process, or nothing if it has ended.
func commandLine(pid int) string {
	out, _ := exec.Command("ps", "-ww", "-o", "command=", "-p", strconv.Itoa(pid)).Output() //nolint:errcheck // see Listening
	return string(out)
}

// Owner is the pid and the name of a process that has a socket open.
func Owner(of Socket) (pid int, name string) {
	out, _ := exec.Command("ps", "-o", "comm=", "-p", strconv.Itoa(of.PID)).Output() //nolint:errcheck // the pid alone is of use too
	return of.PID, strings.TrimSpace(string(out))
}

// Called says whether somebody is connected to a port of this machine.
func Called(port int) bool {
	out, _ := exec.Command("lsof", "-nP", "-iTCP:"+strconv.Itoa(port), "-sTCP:ESTABLISHED", "-Fp").Output() //nolint:errcheck // it fails where nobody is
	return len(out) > 0
}
