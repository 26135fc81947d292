package main

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// release is the newest release in CHANGELOG.md, with a suffix if the source has changed since. It is
// in the source because Go knows no version for a build from an archive or an untagged commit.
const (
	release    = "0.6.0" + unreleased
	unreleased = "+dev"
)

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of the program",
		Args:  exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(c.OutOrStdout(), "strandline %s %s %s/%s\n", version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		},
	}
}

// version returns the release, and for an unreleased build the commit if Go has recorded it.
func version() string {
	build, _ := debug.ReadBuildInfo()
	return versionOf(release, build)
}

// pseudoVersion matches the module version that Go derives from an untagged commit.
var pseudoVersion = regexp.MustCompile(`\d{14}-([0-9a-f]{12})(\+dirty)?$`)

func versionOf(release string, build *debug.BuildInfo) string {
	if build == nil || !strings.HasSuffix(release, unreleased) {
		return release
	}
	m := pseudoVersion.FindStringSubmatch(build.Main.Version)
	if m == nil {
		return release
	}
	return release + "." + m[1] + strings.ReplaceAll(m[2], "+", ".")
}
