package detect

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	tomlComment     = regexp.MustCompile(`(?m)#.*$`)
	tomlString      = regexp.MustCompile(`["']([^"']+)["']`)
	cargoPackage    = regexp.MustCompile(`(?ms)^\s*\[package\].*?^\s*name\s*=\s*["']([^"']+)`)
	cargoBin        = regexp.MustCompile(`(?m)^\s*\[\[bin\]\]((?:[^\[]|[^\n\]]\[)*)`)
	cargoBinName    = regexp.MustCompile(`(?m)^\s*name\s*=\s*["']([^"']+)`)
	cargoBinPath    = regexp.MustCompile(`(?m)^\s*path\s*=\s*["']([^"']+)`)
	cargoMembers    = regexp.MustCompile(`(?m)^\s*members\s*=\s*\[([^\]]*)`)
	cargoHasDefault = regexp.MustCompile(`(?m)^\s*default-(?:run|members)\s*=`)
)

// detectCargo runs the binary of a Cargo package or workspace. Rust has no convention for choosing the port, so the
// supervisor detects the one that the program opens.
func detectCargo(f project) (*startCommand, error) {
	const name = "Cargo.toml"
	manifest := tomlComment.ReplaceAllString(f.readFile(name), "")
	binaries := f.cargoBinaries(".")
	if len(binaries) == 1 || cargoHasDefault.MatchString(manifest) {
		return &startCommand{argv: []string{"cargo", "run"}, evidence: name}, nil
	}
	memberOf := map[string]string{} // the directory of each binary's workspace member
	members := cargoMembers.FindStringSubmatch(manifest)
	if len(binaries) == 0 && members != nil {
		for _, pattern := range tomlString.FindAllStringSubmatch(members[1], maxDirEntries) {
			for _, dir := range f.glob(pattern[1]) {
				for _, binary := range f.cargoBinaries(dir) {
					binaries, memberOf[binary] = append(binaries, binary), dir
				}
			}
		}
	}
	if len(binaries) == 0 {
		return nil, nil
	}
	binary, ok := chooseServer(binaries, path.Base(f.dir))
	if !ok {
		return nil, fmt.Errorf("%s has several binaries (%s): choose one, as in `slimfaas up -- cargo run --bin %s`",
			name, listSome(binaries), binaries[0])
	}
	command := []string{"cargo", "run", "--bin", binary}
	// Without --manifest-path, Cargo would look only in the root package.
	if dir := memberOf[binary]; dir != "" && cargoPackage.MatchString(manifest) {
		command = append(command, "--manifest-path", path.Join(dir, name))
	}
	return &startCommand{argv: command, evidence: name}, nil
}

// chooseServer picks the only name, or the one that servers usually have.
func chooseServer(names []string, projectName string) (string, bool) {
	for _, usual := range []string{"server", "web", "api", projectName} {
		if slices.Contains(names, usual) {
			return usual, true
		}
	}
	return names[0], len(names) == 1
}

// cargoBinaries returns the names of the binary targets of the package in dir.
func (pr project) cargoBinaries(dir string) []string {
	manifest := tomlComment.ReplaceAllString(pr.readFile(path.Join(dir, "Cargo.toml")), "")
	pkg := cargoPackage.FindStringSubmatch(manifest)
	if pkg == nil {
		return nil
	}
	var names, declared []string
	for _, table := range cargoBin.FindAllStringSubmatch(manifest, maxDirEntries) {
		if m := cargoBinName.FindStringSubmatch(table[1]); m != nil {
			names = append(names, m[1])
		}
		if m := cargoBinPath.FindStringSubmatch(table[1]); m != nil {
			declared = append(declared, path.Join(dir, m[1]))
		}
	}
	discover := func(name, source string) {
		if pr.hasFile(source) && !slices.Contains(declared, source) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	discover(pkg[1], path.Join(dir, "src/main.rs"))
	bin := path.Join(dir, "src/bin")
	for _, file := range pr.listFiles(bin, ".rs") {
		discover(strings.TrimSuffix(file, ".rs"), path.Join(bin, file))
	}
	for _, sub := range pr.listDirs(bin) {
		discover(sub, path.Join(bin, sub, "main.rs"))
	}
	return names
}
