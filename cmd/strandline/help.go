package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// arrangeHelp lists the commands that most people need first. A new command is advanced until it is named here.
func arrangeHelp(c *cobra.Command) {
	var everyday string
	switch c.CommandPath() {
	case "strandline":
		everyday = "demo serve status doctor topic group policy bucket recover"
	case "strandline topic":
		everyday = "create list describe config produce consume switch erase delete restore"
	case "strandline policy":
		everyday = "new test explain activate status rollback"
	case "strandline topic restore":
		c.SuggestFor = []string{"undelete", "undo", "recover"}
		return
	default:
		return
	}
	c.AddGroup(&cobra.Group{ID: "everyday", Title: "Everyday Commands:"})
	c.AddGroup(&cobra.Group{ID: "advanced", Title: "Advanced Commands:"})
	c.SetHelpCommandGroupID("advanced")
	c.SetCompletionCommandGroupID("advanced")
	for _, sub := range c.Commands() {
		sub.GroupID = "advanced"
		if slices.Contains(strings.Fields(everyday), sub.Name()) {
			sub.GroupID = "everyday"
		}
		arrangeHelp(sub)
	}
}

// suggestion returns the subcommand that a user may have meant by name, or "". A synonym beats a similar
// spelling, which for "undelete" would be its opposite.
func suggestion(c *cobra.Command, name string) string {
	for _, sub := range c.Commands() {
		if slices.Contains(sub.SuggestFor, strings.ToLower(name)) {
			return sub.Name()
		}
	}
	c.SuggestionsMinimumDistance = 2
	if names := c.SuggestionsFor(name); len(names) > 0 {
		return names[0]
	}
	return ""
}
