package dockeragent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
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

// addressBook says which service has which host name and edge port.
type addressBook struct {
	owners      names.Owners
	savedOwners names.Owners // as last written to the owners file; nil before the first write
	vacantHosts []string     // as last published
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

// refusalsFor says why w does not get some of the addresses that it claims. The caller holds d.mu.
func (d *Driver) refusalsFor(w *workload) map[names.Address]string {
	refusals := map[names.Address]string{}
	for _, address := range w.claim.addresses {
		owner := d.addressBook.owners.Owner(address)
		if owner.Service == w.service() {
			continue
		}
		name := d.naming.registry.Describe(owner.Service)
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

// refreshOwners inspects the stopped containers of the services that have addresses which w claims. Their directory may
// be gone, which no event announces. The caller holds d.mu.
func (d *Driver) refreshOwners(w *workload) {
	for address := range w.refusals {
		owner := d.addressBook.owners.Owner(address)
		d.scheduleRefresh(d.rootCtx, d.inventory.containersWhere(func(info *containerInfo) bool {
			return info.workloadKey().service() == owner.Service && info.isStopped()
		})...)
	}
}

// findVacantHosts returns the host names that wait for the return of their owner. One that a service has given up waits
// only if another claims it. The caller holds d.mu.
func (d *Driver) findVacantHosts(now time.Time, claimants map[names.Address][]names.Claimant) (hosts []string) {
	for address := range d.addressBook.owners {
		owner := d.addressBook.owners.Owner(address)
		if _, isPort := address.Port(); isPort || owner.LeftAt.IsZero() || owner.IsExpired(now) {
			continue
		}
		w := d.inventory.workloads[workloadKey{owner.Project, owner.ShortName}]
		if w == nil || w.planner.IsOrphaned() || w.role == names.Pending || len(claimants[address]) > 0 {
			hosts = append(hosts, string(address))
		}
	}
	return hosts
}

// publishVacantHosts tells the scalers if hosts differ from the last ones. The caller holds d.mu.
func (d *Driver) publishVacantHosts(hosts []string) {
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	if !slices.Equal(hosts, d.addressBook.vacantHosts) {
		d.addressBook.vacantHosts = hosts
		d.publishedState.PublishVacantHosts(hosts)
	}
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

// loadOwners reads the owners file, if there is one, after the names file. A damaged file is an error, because host
// names could otherwise pass to other projects.
func (d *Driver) loadOwners() error {
	var owners names.Owners
	if d.opts.StateDir != "" {
		path := filepath.Join(d.opts.StateDir, ownersFileName)
		encoded, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(encoded, &owners)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("reading %s: %w; %s", path, err, stateFileRemedy(err, "host names and ports"))
		}
	}
	d.addressBook.owners = names.Owners{}
	maps.Copy(d.addressBook.owners, owners)
	d.addressBook.owners.Import(d.naming.registry)
	return nil
}

// saveOwners writes the owners file if its content has changed. After a failure, the next full sync tries again. The
// caller holds d.mu, so that an owner is on disk before it is published.
func (d *Driver) saveOwners() {
	book := &d.addressBook
	if d.opts.StateDir == "" || book.owners.Equal(book.savedOwners) {
		return
	}
	encoded, err := json.Marshal(book.owners)
	if err == nil {
		err = atomicfile.Write(filepath.Join(d.opts.StateDir, ownersFileName), encoded)
	}
	if err != nil {
		d.opts.Log.Warn("cannot save which project has which host name", "err", err)
		return
	}
	book.savedOwners = book.owners
	d.naming.dropImported()
}
