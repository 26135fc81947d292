package plugins

import "github.com/strandline-io/strandline/plugins/rulereport"

// RuleReport describes how a topic's rules applied to the records of a pass or a dry run.
type RuleReport = rulereport.Report

// RuleCount counts the records that reached one rule.
type RuleCount = rulereport.Count
