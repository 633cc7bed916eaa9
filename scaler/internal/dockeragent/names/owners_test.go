package names

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var ownersStart = time.Unix(1_000_000, 0)

// parseClaimants reads projects, oldest first. A trailing + marks one that runs, and ? one whose directory is gone.
func parseClaimants(text string) (claimants []Claimant) {
	for i, word := range strings.Fields(text) {
		claimants = append(claimants, Claimant{
			Service:   Service{Project: strings.TrimRight(word, "+?"), ShortName: "app"},
			CreatedAt: ownersStart.Add(time.Duration(i) * time.Second),
			IsRunning: strings.HasSuffix(word, "+"),
			IsDirGone: strings.HasSuffix(word, "?"),
		})
	}
	return claimants
}

func TestAssign(t *testing.T) {
	t.Parallel()
	const day = "a day passes"
	for name, c := range map[string]struct {
		steps []string
		want  string // in parentheses if it is absent
	}{
		"the oldest is first, even asleep":       {[]string{"prod copy+"}, "prod"},
		"a sleeping owner stays":                 {[]string{"prod+", "copy+ prod"}, "prod"},
		"a sleeping copy does not inherit":       {[]string{"prod+ copy", "copy"}, "(prod)"},
		"not even after a day":                   {[]string{"prod+ copy", "copy", day, "copy"}, "(prod)"},
		"an owner without successor returns":     {[]string{"prod+", "copy", day, "copy+ prod"}, "prod"},
		"a running copy inherits":                {[]string{"prod+ copy", "old copy+"}, "copy"},
		"and may sleep":                          {[]string{"prod+", "copy+", "copy"}, "copy"},
		"the owner returns":                      {[]string{"prod+", "copy+", "copy+ prod"}, "prod"},
		"the owner returns too late":             {[]string{"prod+", "copy+", day, "copy prod+"}, "copy"},
		"a former successor must run again":      {[]string{"prod+", "copy+", "copy prod", "copy"}, "(prod)"},
		"the earliest owner takes precedence":    {[]string{"blue+", "green+", "red+", "red+ green+ blue"}, "blue"},
		"a later owner returns too":              {[]string{"blue+", "green+", "red+", "red+ green"}, "green"},
		"the directory is gone":                  {[]string{"old+", "old? new+"}, "new"},
		"the directory is gone, and nobody runs": {[]string{"old+", "old? new"}, "(old)"},
		"the directory is back":                  {[]string{"old+", "old? new+", "old new+"}, "old"},
		"the oldest never had its directory":     {[]string{"old? new+"}, "new"},
	} {
		now := ownersStart
		var tenures []Tenure
		for _, step := range c.steps {
			if step == day {
				now = now.Add(ReturnPeriod + time.Second)
				continue
			}
			tenures = Assign(now, tenures, parseClaimants(step))
		}
		owner := tenures[len(tenures)-1]
		got := owner.Project
		if !owner.LeftAt.IsZero() {
			got = "(" + got + ")"
		}
		if got != c.want {
			t.Errorf("%s: owner after %q = %s, want %s", name, c.steps, got, c.want)
		}
	}
}

func TestAddressPassesOnlyToRunningOrReturningClaimant(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	now := ownersStart
	tenures := Assign(now, nil, parseClaimants("p0"))
	for step := range 20_000 {
		now = now.Add(time.Duration(random.IntN(8)) * time.Hour)
		var words []string
		for _, i := range random.Perm(4)[:random.IntN(3)] {
			words = append(words, "p"+strconv.Itoa(i)+[]string{"", "+", "?"}[random.IntN(3)])
		}
		claimants := parseClaimants(strings.Join(words, " "))
		before := tenures
		tenures = Assign(now, before, claimants)
		if again := Assign(now, tenures, claimants); !slices.Equal(again, tenures) || len(tenures) > 4 {
			t.Fatalf("step %d with %q: tenures = %v and then %v, want at most 4 that stay", step, words, tenures, again)
		}
		former, owner := before[len(before)-1].Project, tenures[len(tenures)-1].Project
		hasReturned := slices.ContainsFunc(before, func(t Tenure) bool { return t.Project == owner && !t.IsExpired(now) })
		isFormerPresent := slices.Contains(words, former) || slices.Contains(words, former+"+")
		mayInherit := slices.Contains(words, owner+"+") && !isFormerPresent
		if owner != former && !hasReturned && !mayInherit {
			t.Fatalf("step %d with %q: the address passed from %s to %s, want it to stay", step, words, former, owner)
		}
	}
}

func TestOwnersAreBounded(t *testing.T) {
	t.Parallel()
	owners := Owners{}
	for port := range maxEntries {
		owners[PortAddress(port)] = []Tenure{{LeftAt: ownersStart.Add(time.Duration(port) * time.Second)}}
	}
	next := owners.Next(ownersStart.Add(time.Hour), map[Address][]Claimant{"example.com": parseClaimants("blog")})
	if len(next) != maxEntries || next[PortAddress(0)] != nil || next.Owner("example.com").Project != "blog" {
		t.Errorf("Next() has %d addresses, and the oldest is %v, want %d without it", len(next), next[":0"], maxEntries)
	}
}
