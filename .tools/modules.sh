#!/usr/bin/env bash
# Maintains the requirements between the modules of this repository. They require each other by version, so that
# `go install` works; go.work replaces those versions with the directories.
#
#   modules.sh tidy          run go mod tidy in each module on its own
#   modules.sh vet           run go vet in each module on its own
#   modules.sh pins          make the modules require each other at HEAD
#   modules.sh check         fail if `go install` would build older code than this tree has
#   modules.sh tag VERSION   tag each module for the release VERSION, and print the tags
set -euo pipefail
cd "$(dirname "$0")/.."
path=github.com/slimfaas/slimfaas
required="shared edge queue scaler" # the modules that other modules require

# standalone runs a go command in a module without go.work. It uses a copy of go.mod that replaces the other modules
# with their directories, because a commit cannot be downloaded before it is pushed.
standalone() {
  local module=$1 copy
  shift
  copy=$(mktemp -d)
  cp "$module"/go.{mod,sum} "$copy"
  for other in $required; do
    [ "$other" = "$module" ] || go mod edit -replace="$path/$other=$PWD/$other" "$copy/go.mod"
  done
  (cd "$module" && GOWORK=off go "$@" -modfile="$copy/go.mod" "${packages[@]}")
  # Copy back what tidy wrote, without the replacements.
  for other in $required; do go mod edit -dropreplace="$path/$other" "$copy/go.mod"; done
  if [ "$module" = integration ]; then go mod edit -replace="$path/shared=../shared" "$copy/go.mod"; fi
  go mod edit -fmt "$copy/go.mod"
  for file in go.mod go.sum; do
    cmp -s "$copy/$file" "$module/$file" || cp "$copy/$file" "$module/$file"
  done
  rm -r "$copy"
}

# pinned prints the version of a module that deploy requires.
pinned() { awk -v module="$path/$1" '$1 == module { print $2 }' deploy/go.mod; }

# pin makes the modules in the working directory require each other at a version.
pin() {
  for other in $required; do
    go work edit -dropreplace="$path/$other@$(pinned "$other")" -replace="$path/$other@$1=./$other" go.work
    for module in edge queue scaler deploy; do
      if grep -q "$path/$other v" "$module/go.mod"; then go mod edit -require="$path/$other@$1" "$module/go.mod"; fi
    done
  done
  go work edit -fmt go.work
}

# tag_modules commits the pins for a release on top of the release's tag, and tags that commit once per module: Go
# finds a module in a directory by the tag DIRECTORY/VERSION. The commit is on no branch. It reuses the release commit's
# author and date, so that a repeated release job makes the same commit.
tag_modules() {
  local version=$1 release tree commit
  [[ $version =~ ^v[01]\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$ ]] ||
    { echo "\"$version\" is not a version such as v0.1.0. From v2 on, the module paths must change first." >&2; exit 2; }
  release=$(git rev-parse --verify --quiet "refs/tags/$version^{commit}") ||
    { echo "There is no tag $version. Create it with: git tag $version" >&2; exit 1; }
  tree=$(mktemp -d)
  git worktree add --quiet --detach "$tree" "$release"
  # shellcheck disable=SC2064 # $tree is local, so expand it now
  trap "git worktree remove --force '$tree'" EXIT
  (cd "$tree" && pin "$version" && git add --update)
  GIT_AUTHOR_NAME=$(git show -s --format=%cn "$release")
  GIT_AUTHOR_EMAIL=$(git show -s --format=%ce "$release")
  GIT_AUTHOR_DATE=$(git show -s --format=%cI "$release")
  export GIT_AUTHOR_NAME GIT_AUTHOR_EMAIL GIT_AUTHOR_DATE
  export GIT_COMMITTER_NAME=$GIT_AUTHOR_NAME GIT_COMMITTER_EMAIL=$GIT_AUTHOR_EMAIL GIT_COMMITTER_DATE=$GIT_AUTHOR_DATE
  commit=$(git commit-tree -p "$release" -m "Pin the modules to $version" "$(git -C "$tree" write-tree)")
  for module in $required deploy; do
    [ "$(git rev-parse --verify --quiet "refs/tags/$module/$version")" = "$commit" ] || git tag "$module/$version" "$commit"
    echo "$module/$version"
  done
}

packages=()
case ${1:-} in
tidy)
  for module in $required deploy integration; do standalone "$module" mod tidy; done
  ;;
vet)
  packages=(./...)
  for module in $required deploy integration; do standalone "$module" vet; done
  ;;
pins)
  commit=$(git rev-parse HEAD)
  pin "v0.0.0-$(TZ=UTC git show -s --format=%cd --date=format-local:%Y%m%d%H%M%S "$commit")-${commit:0:12}"
  echo "Commit this and push it together with $commit, for go install $path/deploy/slimfaas@$(git branch --show-current)"
  ;;
check)
  for other in $required; do
    version=$(pinned "$other")
    commit=${version##*-}
    git merge-base --is-ancestor "$commit" HEAD 2>/dev/null ||
      { echo "$other is pinned to $commit, which is not in this branch. Run make pins." >&2; exit 1; }
    git diff --quiet "$commit" -- "$other" ":!$other/go.mod" ":!$other/go.sum" ||
      { echo "$other has changed since its pin, so go install builds older code. Run make pins." >&2; exit 1; }
  done
  ;;
tag)
  tag_modules "${2:-}"
  ;;
*)
  sed -n '2,/^set/{/^#/p}' "$0" >&2
  exit 2
  ;;
esac
