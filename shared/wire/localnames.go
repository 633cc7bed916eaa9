package wire

// The routes of an agent on which services of several projects may have the same name.
const (
	LocalPathSettleClaim = "/v1/names/settle"   // POST LocalClaim
	LocalPathReleaseName = "/v1/names/release"  // POST LocalRelease → LocalRelease with the new owner
	LocalPathVanished    = "/v1/names/vanished" // GET → []LocalVanished
)

// LocalClaim settles the LocalWorkload.ClaimedName of a function.
type LocalClaim struct {
	Function string `json:"function"`
	Granted  bool   `json:"granted"`
}

// LocalRelease takes a short name from a project that has no container for it.
type LocalRelease struct {
	Name string `json:"name"`
	// Project is the next owner. It may be empty unless several projects have a service of that name.
	Project string `json:"project,omitempty"`
}

// LocalVanished is a function whose containers were recently removed while it was asleep.
type LocalVanished struct {
	Name  string `json:"name"`
	Alias string `json:"alias,omitempty"`
	Note  string `json:"note"` // tells users how to bring it back
	// Remedy is the end of Note, such as "run `docker compose up -d app`".
	Remedy string `json:"remedy,omitempty"`
}
