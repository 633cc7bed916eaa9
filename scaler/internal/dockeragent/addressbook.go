package dockeragent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// ownersFileName is the file in the state directory that holds names.Owners as JSON.
const ownersFileName = "owners.json"

// addressBook says which service has which host name and edge port, and keeps that in the owners file. Driver.mu guards
// it.
type addressBook struct {
	stateDir  string // empty if nothing is saved
	log       *slog.Logger
	inventory *inventory
	naming    *naming

	owners      names.Owners
	savedOwners names.Owners // as last written to the owners file; nil before the first write
}

// loadAddressBook returns the owners that the previous agent has saved.
func loadAddressBook(o Options, inv *inventory, n *naming) (*addressBook, error) {
	b := &addressBook{
		stateDir:  o.StateDir,
		log:       o.Log,
		inventory: inv,
		naming:    n,
	}
	return b, b.load()
}

// addressClaim is what a workload asks for. The zero value asks for nothing.
type addressClaim struct {
	claimant  names.Claimant
	addresses []names.Address
}

func (c addressClaim) equal(other addressClaim) bool {
	return c.claimant == other.claimant && slices.Equal(c.addresses, other.addresses)
}

// currentClaim returns the host names and ports in w's labels. A workload asks for none until scalers list it.
func (w *workload) currentClaim() addressClaim {
	primary := w.primaryContainer()
	if primary == nil || w.functionName == "" || w.role == names.Pending {
		return addressClaim{}
	}
	var addresses []names.Address
	spec := &primary.spec
	for _, entry := range spec.HostEntries() {
		addresses = append(addresses, names.Address(entry.String()))
	}
	for _, port := range spec.Listen {
		// A port that the scaler refuses anyway must stay free for others.
		if !primary.borrowsNetwork() && spec.PortRefusal(port, spec.TCPOptionsFor(port.Port), nil) == "" {
			addresses = append(addresses, names.PortAddress(port.Port))
		}
	}
	if len(addresses) == 0 {
		return addressClaim{}
	}
	return addressClaim{
		addresses: addresses,
		claimant: names.Claimant{
			Service:   w.service(),
			CreatedAt: w.oldestCreationTime(),
			IsRunning: slices.ContainsFunc(w.planner.Replicas(), func(r plan.Replica) bool { return r.Phase == plan.Up }),
			IsDirGone: w.lacksProjectDir(),
		},
	}
}

// grantedAddresses returns the addresses that w claims and gets.
func (w *workload) grantedAddresses() []names.Address {
	isRefused := func(address names.Address) bool { return w.refusals[address] != "" }
	return slices.DeleteFunc(slices.Clone(w.claim.addresses), isRefused)
}

// assignment is the result of addressBook.assign.
type assignment struct {
	changed     []*workload // the claimants whose claims or refusals have changed
	vacantHosts []string
	toInspect   []string // container IDs; see stoppedOwnersOf
}

// assign decides who has each host name and edge port, saves that, and updates the claim and refusals of each workload.
func (b *addressBook) assign(now time.Time) (result assignment) {
	claimants := map[names.Address][]names.Claimant{}
	hasChanged := map[*workload]bool{}
	for _, w := range b.inventory.workloads {
		claim := w.currentClaim()
		hasChanged[w] = !claim.equal(w.claim)
		w.claim = claim
		for _, address := range claim.addresses {
			claimants[address] = append(claimants[address], claim.claimant)
		}
	}
	b.owners = b.owners.Next(now, claimants)
	b.save()

	for _, w := range b.inventory.workloads {
		refusals := b.refusalsFor(w)
		if len(w.claim.addresses) > 0 && (hasChanged[w] || !maps.Equal(refusals, w.refusals)) {
			result.changed = append(result.changed, w)
		}
		w.refusals = refusals
		if hasChanged[w] && w.claim.claimant.IsRunning {
			result.toInspect = append(result.toInspect, b.stoppedOwnersOf(w)...)
		}
	}
	result.vacantHosts = b.findVacantHosts(now, claimants)
	return result
}

// refusalsFor says why w does not get some of the addresses that it claims. The caller holds Driver.mu.
func (b *addressBook) refusalsFor(w *workload) map[names.Address]string {
	refusals := map[names.Address]string{}
	for _, address := range w.claim.addresses {
		owner := b.owners.Owner(address)
		if owner.Service == w.service() {
			continue
		}
		name := b.naming.registry.Describe(owner.Service)
		switch _, isPort := address.Port(); {
		case !owner.LeftAt.IsZero():
			refusals[address] = "it belonged to " + name + ", and passes only to a running container; " +
				"to take it over, start this one"
		case isPort:
			refusals[address] = "it belongs to " + name + ", which had it first; choose another port"
		default:
			refusals[address] = "it belongs to " + name + ", which had it first"
		}
	}
	return refusals
}

// stoppedOwnersOf returns the stopped containers of the services that have addresses which w claims. Their directory
// may be gone, which no event announces, so they must be inspected. The caller holds Driver.mu.
func (b *addressBook) stoppedOwnersOf(w *workload) (ids []string) {
	for address := range w.refusals {
		owner := b.owners.Owner(address)
		ids = append(ids, b.inventory.containersWhere(func(info *containerInfo) bool {
			return info.workloadKey().service() == owner.Service && info.isStopped()
		})...)
	}
	return ids
}

// findVacantHosts returns the host names that wait for the return of their owner. One that a service has given up waits
// only if another claims it. The caller holds Driver.mu.
func (b *addressBook) findVacantHosts(now time.Time, claimants map[names.Address][]names.Claimant) (hosts []string) {
	for address := range b.owners {
		owner := b.owners.Owner(address)
		if _, isPort := address.Port(); isPort || owner.LeftAt.IsZero() || owner.IsExpired(now) {
			continue
		}
		w := b.inventory.workloads[workloadKey{owner.Project, owner.ShortName}]
		if w == nil || w.planner.IsOrphaned() || w.role == names.Pending || len(claimants[address]) > 0 {
			hosts = append(hosts, string(address))
		}
	}
	return hosts
}

// refusalsToWire splits w's refusals by the kind of address.
func (w *workload) refusalsToWire() (hosts map[string]string, ports map[int]string) {
	if len(w.refusals) == 0 {
		return nil, nil
	}
	hosts, ports = map[string]string{}, map[int]string{}
	for address, reason := range w.refusals {
		if port, isPort := address.Port(); isPort {
			ports[port] = reason
		} else {
			hosts[string(address)] = reason
		}
	}
	return hosts, ports
}

// load reads the owners file, if there is one, after the names file. A damaged file is an error, because host
// names could otherwise pass to other projects.
func (b *addressBook) load() error {
	var owners names.Owners
	if b.stateDir != "" {
		path := filepath.Join(b.stateDir, ownersFileName)
		encoded, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(encoded, &owners)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("reading %s: %w; %s", path, err, stateFileRemedy(err, "host names and ports"))
		}
	}
	b.owners = names.Owners{}
	maps.Copy(b.owners, owners)
	b.owners.Import(b.naming.registry)
	return nil
}

// save writes the owners file if its content has changed. After a failure, the next full sync tries again. The
// caller holds Driver.mu, so that an owner is on disk before it is published.
func (b *addressBook) save() {
	if b.stateDir == "" || b.owners.Equal(b.savedOwners) {
		return
	}
	encoded, err := json.Marshal(b.owners)
	if err == nil {
		err = atomicfile.Write(filepath.Join(b.stateDir, ownersFileName), encoded)
	}
	if err != nil {
		b.log.Warn("cannot save which project has which host name", "err", err)
		return
	}
	b.savedOwners = b.owners
	b.naming.dropImported()
}
