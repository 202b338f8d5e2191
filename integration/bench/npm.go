package main

// Scripts of the npm line. The project has one package for each directory of the source tree, which
// its lock file resolves to a local tarball, so nothing comes from a registry.
const (
	makePackages = `[ ! -e "$2.npm" ] || exit 0
		mkdir "$2.npm"; cd "$2.npm"; n=0; wanted=; locked=
		while IFS= read -r dir; do
			n=$((n+1)); mkdir package
			find "$dir" -maxdepth 1 -type f ! -name '.*' -exec cp -t package {} +
			echo '{"name":"p'$n'","version":"1.0.0"}' >package/package.json
			ls package >>files; tar -czf p$n.tgz package; rm -r package
			wanted+=',"p'$n'":"1.0.0"'
			locked+=',"node_modules/p'$n'":{"version":"1.0.0","resolved":"file:'$PWD/p$n.tgz'"}'
		done < <(find "$2" -type d)
		echo '{"dependencies":{'"${wanted#,}"'}}' >package.json
		echo '{"lockfileVersion":3,"packages":{"":'"$(cat package.json)$locked"'}}' >package-lock.json`
	makeProject     = `rm -rf "$1/app" "$2.npm/cache"; mkdir "$1/app"; cp "$2.npm"/package*.json "$1/app"`
	installPackages = `cd "$1/app"; npm ci --offline --ignore-scripts --no-audit --no-fund --no-update-notifier --userconfig /dev/null --cache "$2.npm/cache"`
	checkPackages   = `[ "$(find "$1/app/node_modules" -type f ! -name '.*' | wc -l)" = "$(wc -l <"$2.npm/files")" ]`
)

func (b *bench) needProject(t *target) error {
	return steps(b.untimed(makePackages), b.untimed(makeProject))(t)
}

func (b *bench) installPackages(t *target) (float64, error) {
	return b.timeScript(t, installPackages, b.untimed(checkPackages))
}
