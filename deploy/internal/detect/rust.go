package detect

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// These patterns pick the few values that detection needs out of a Cargo.toml, without parsing it as TOML.
var (
	tomlCommentPattern        = lazyregexp.MustCompile(`(?m)#.*$`)
	tomlStringPattern         = lazyregexp.MustCompile(`["']([^"']+)["']`)
	cargoPackageNamePattern   = lazyregexp.MustCompile(`(?ms)^\s*\[package\].*?^\s*name\s*=\s*["']([^"']+)`)
	cargoBinTablePattern      = lazyregexp.MustCompile(`(?m)^\s*\[\[bin\]\]((?:[^\[]|[^\n\]]\[)*)`)
	cargoBinNamePattern       = lazyregexp.MustCompile(`(?m)^\s*name\s*=\s*["']([^"']+)`)
	cargoBinPathPattern       = lazyregexp.MustCompile(`(?m)^\s*path\s*=\s*["']([^"']+)`)
	cargoMembersPattern       = lazyregexp.MustCompile(`(?m)^\s*members\s*=\s*\[([^\]]*)`)
	cargoDefaultTargetPattern = lazyregexp.MustCompile(`(?m)^\s*default-(?:run|members)\s*=`)
)

// detectCargo returns the command that runs the binary of a Cargo package or workspace, or nil if there is no
// binary. The command passes no port: Rust has no convention for that, so SlimFaas detects the port that the
// program opens.
func detectCargo(pr project) (*startCommand, error) {
	const cargoFile = "Cargo.toml"
	cargoTOML := tomlCommentPattern.ReplaceAllString(pr.readFile(cargoFile), "")
	binaries := pr.cargoBinaries(".")
	if len(binaries) == 1 || cargoDefaultTargetPattern.MatchString(cargoTOML) {
		return &startCommand{argv: []string{"cargo", "run"}, detectedFrom: cargoFile}, nil
	}
	memberDirByBinary := map[string]string{} // the directory of each binary's workspace member
	members := cargoMembersPattern.FindStringSubmatch(cargoTOML)
	if len(binaries) == 0 && members != nil {
		// maxDirEntries serves here only as a generous limit on the number of matches.
		for _, pattern := range tomlStringPattern.FindAllStringSubmatch(members[1], maxDirEntries) {
			for _, dir := range pr.glob(pattern[1]) {
				for _, binary := range pr.cargoBinaries(dir) {
					binaries, memberDirByBinary[binary] = append(binaries, binary), dir
				}
			}
		}
	}
	if len(binaries) == 0 {
		return nil, nil
	}
	binary, ok := chooseServerBinary(binaries, path.Base(pr.dir))
	if !ok {
		return nil, fmt.Errorf("%s has several binaries (%s): choose one, as in `slimfaas up -- cargo run --bin %s`",
			cargoFile, joinTruncated(binaries), binaries[0])
	}
	command := []string{"cargo", "run", "--bin", binary}
	// Without --manifest-path, Cargo would look only in the root package.
	if dir := memberDirByBinary[binary]; dir != "" && cargoPackageNamePattern.MatchString(cargoTOML) {
		command = append(command, "--manifest-path", path.Join(dir, cargoFile))
	}
	return &startCommand{argv: command, detectedFrom: cargoFile}, nil
}

// chooseServerBinary picks the binary with a name that servers usually have, or else the only binary. It
// returns false if the choice is ambiguous.
func chooseServerBinary(names []string, projectName string) (string, bool) {
	for _, conventionalName := range []string{"server", "web", "api", projectName} {
		if slices.Contains(names, conventionalName) {
			return conventionalName, true
		}
	}
	return names[0], len(names) == 1
}

// cargoBinaries returns the names of the binary targets of the package in dir.
func (pr project) cargoBinaries(dir string) []string {
	cargoTOML := tomlCommentPattern.ReplaceAllString(pr.readFile(path.Join(dir, "Cargo.toml")), "")
	pkg := cargoPackageNamePattern.FindStringSubmatch(cargoTOML)
	if pkg == nil {
		return nil
	}
	var names, declaredSources []string
	for _, table := range cargoBinTablePattern.FindAllStringSubmatch(cargoTOML, maxDirEntries) {
		if m := cargoBinNamePattern.FindStringSubmatch(table[1]); m != nil {
			names = append(names, m[1])
		}
		if m := cargoBinPathPattern.FindStringSubmatch(table[1]); m != nil {
			declaredSources = append(declaredSources, path.Join(dir, m[1]))
		}
	}
	// Cargo also builds a binary from each source file in a conventional place that no [[bin]] table
	// declares.
	addIfImplicitBinary := func(name, source string) {
		if pr.hasFile(source) && !slices.Contains(declaredSources, source) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	addIfImplicitBinary(pkg[1], path.Join(dir, "src/main.rs"))
	binDir := path.Join(dir, "src/bin")
	for _, file := range pr.listFiles(binDir, ".rs") {
		addIfImplicitBinary(strings.TrimSuffix(file, ".rs"), path.Join(binDir, file))
	}
	for _, sub := range pr.listDirs(binDir) {
		addIfImplicitBinary(sub, path.Join(binDir, sub, "main.rs"))
	}
	return names
}
