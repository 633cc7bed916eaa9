package names

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ReturnPeriod is how long an owner may be absent, and still take its address back from a successor.
const ReturnPeriod = 24 * time.Hour

// Address is an entry of SlimFaas/Host, or an edge port such as ":6379".
type Address string

// PortAddress returns the Address of an edge port.
func PortAddress(port int) Address { return Address(":" + strconv.Itoa(port)) }

// Port returns the edge port that a stands for, if it is one.
func (a Address) Port() (port int, ok bool) {
	text, isPort := strings.CutPrefix(string(a), ":")
	port, err := strconv.Atoi(text)
	return port, isPort && err == nil
}

// Claimant is a service whose labels ask for an address.
type Claimant struct {
	Service
	CreatedAt time.Time // of its oldest container
	IsRunning bool
	IsDirGone bool // it cannot start, because its project's directory is gone
}

// Tenure is one service's ownership of an address. Its JSON is a stored format.
type Tenure struct {
	Service
	// LeftAt is when it ceased to claim the address, or lost its directory. It is zero while the service is present.
	LeftAt time.Time `json:"leftAt,omitzero"`
}

// IsExpired reports whether the service has been absent for longer than ReturnPeriod.
func (t Tenure) IsExpired(now time.Time) bool {
	return !t.LeftAt.IsZero() && now.Sub(t.LeftAt) > ReturnPeriod
}

// Assign decides who has one address. tenures and the result list the former owners that may still return, earliest
// first, and then the owner, which may be absent too.
//
//   - An address that never had an owner goes to its oldest claimant.
//   - Otherwise it passes only to a running claimant, and only while its owner is absent.
//   - A former owner that returns within ReturnPeriod gets it back.
func Assign(now time.Time, tenures []Tenure, claimants []Claimant) []Tenure {
	claimants = slices.SortedFunc(slices.Values(claimants), func(a, b Claimant) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt),
			cmp.Compare(a.Project, b.Project), cmp.Compare(a.ShortName, b.ShortName))
	})
	if len(tenures) == 0 && len(claimants) > 0 {
		tenures = []Tenure{{Service: claimants[0].Service}}
	}
	isExpired := func(t Tenure) bool { return t.IsExpired(now) }
	var absent []Tenure
	for i, t := range tenures {
		if isExpired(t) && i < len(tenures)-1 {
			continue
		}
		if slices.ContainsFunc(claimants, func(c Claimant) bool { return c.Service == t.Service && !c.IsDirGone }) {
			return append(absent, Tenure{Service: t.Service})
		}
		if t.LeftAt.IsZero() {
			t.LeftAt = now
		}
		absent = append(absent, t)
	}
	if i := slices.IndexFunc(claimants, func(c Claimant) bool { return c.IsRunning }); i >= 0 {
		return append(slices.DeleteFunc(absent, isExpired), Tenure{Service: claimants[i].Service})
	}
	return absent
}

// Owners holds the result of Assign for each address that has had an owner. Its JSON is a stored format.
type Owners map[Address][]Tenure

// Owner returns the last tenure of an address, or the zero value.
func (o Owners) Owner(address Address) Tenure {
	if tenures := o[address]; len(tenures) > 0 {
		return tenures[len(tenures)-1]
	}
	return Tenure{}
}

// Next applies Assign to every address. Beyond maxEntries addresses, it forgets the unclaimed ones whose owners have
// been absent longest.
func (o Owners) Next(now time.Time, claimants map[Address][]Claimant) Owners {
	next := Owners{}
	for address := range claimants {
		next[address] = Assign(now, o[address], claimants[address])
	}
	var unclaimed []Address
	for address := range o {
		if next[address] == nil {
			next[address] = Assign(now, o[address], nil)
			unclaimed = append(unclaimed, address)
		}
	}
	if surplus := min(len(next)-maxEntries, len(unclaimed)); surplus > 0 {
		slices.SortFunc(unclaimed, func(a, b Address) int { return next.Owner(a).LeftAt.Compare(next.Owner(b).LeftAt) })
		for _, address := range unclaimed[:surplus] {
			delete(next, address)
		}
	}
	return next
}

// Equal reports whether both have the same tenures.
func (o Owners) Equal(other Owners) bool { return maps.EqualFunc(o, other, slices.Equal) }

// Import makes each service the owner of the Hosts and Ports of its entry.
func (o Owners) Import(r Registry) {
	for _, e := range r {
		for _, host := range e.Hosts {
			o[Address(host)] = []Tenure{{Service: e.Service}}
		}
		for _, port := range e.Ports {
			o[PortAddress(port)] = []Tenure{{Service: e.Service}}
		}
	}
}

// DropImported removes what Owners.Import has read.
func (r Registry) DropImported() {
	for _, e := range r {
		e.Hosts = nil
		e.Ports = nil
	}
}

// Describe returns the name by which users know a service, even if it has been forgotten.
func (r Registry) Describe(s Service) string {
	if e := r[s]; e != nil {
		return e.FunctionName()
	}
	return s.qualifiedName("")
}
