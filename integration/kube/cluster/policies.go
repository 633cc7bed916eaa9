package cluster

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"
)

// policyEnforcer is the component that enforces NetworkPolicies on one node.
const policyEnforcer = "policies"

// policyRule returns the iptables arguments that add (-A) or delete (-D) the rule by which an enforcer sees the pods'
// new connections. Its own rules need the nftables statement "queue", which some kernels lack. Without an enforcer,
// the rule drops the connections, so no test passes for lack of one.
func policyRule(action, direction string) []string {
	return []string{
		"-t", "mangle", action, "FORWARD", direction, bridgeName, "-m", "conntrack", "--ctstate", "NEW",
		"-j", "NFQUEUE", "--queue-num", "100",
	}
}

// enforcePolicies starts an enforcer in the network of each node, if the options ask for that.
func (c *Cluster) enforcePolicies(ctx context.Context) error {
	if !c.NetworkPolicies {
		return nil
	}
	for _, n := range c.nodes() {
		pid := os.Getpid()
		if n.name != nodeName {
			pid = c.PID(n.name)
		}
		network := fmt.Sprintf("--net=/proc/%d/ns/net", pid)
		if err := c.startComponent(policyEnforcer+"-"+n.name, "nsenter", network, c.binaryPath(policyEnforcer),
			c.Kubeconfig(), n.name); err != nil {
			return err
		}
		for _, direction := range []string{"-i", "-o"} {
			args := append([]string{network, "iptables"}, policyRule("-A", direction)...)
			if err := runCommand(ctx, "nsenter", args...); err != nil {
				return err
			}
		}
		if err := c.waitFor(ctx, time.Minute, n.name+" enforces NetworkPolicies", func(context.Context) error {
			if queues, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/netfilter/nfnetlink_queue", pid)); len(queues) == 0 {
				return errUnhealthy
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// stopPolicyEnforcers undoes enforcePolicies. The workers' rules go with their networks.
func stopPolicyEnforcers(ctx context.Context, processes map[string]process) {
	for name, p := range processes {
		if strings.HasPrefix(name, policyEnforcer) {
			p.stop(2 * time.Second)
		}
	}
	for _, direction := range []string{"-i", "-o"} {
		_ = runCommand(ctx, "iptables", policyRule("-D", direction)...)
	}
}
