// Runs the real program and a browser for the tests, the screenshots and the benchmark.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

const PROGRAM = path.join(import.meta.dirname, "../../../../bin/strandline");

/** Ends a wait that would otherwise hang. It is not a speed limit. */
export const TIMEOUT_MS = 60_000;

export const token = (scope) => `0123456789abcdef-${scope}`;

export async function until(condition) {
  for (const deadline = Date.now() + TIMEOUT_MS; !(await condition()); await sleep(50)) {
    assert(Date.now() < deadline, `timed out waiting for ${condition}`);
  }
}

export class Server {
  dir = mkdtempSync(path.join(tmpdir(), "strandline-console-"));

  constructor(flags = ["--bucket=dir:bucket", "--admin-token-file=tokens"]) {
    this.flags = flags;
    this.setTokens(["read", "data", "admin"]);
    process.on("exit", () => {
      this.child?.kill("SIGKILL");
      rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 });
    });
  }

  setTokens(scopes) {
    writeFileSync(path.join(this.dir, "tokens"), scopes.map((s) => `${token(s)} ${s}\n`).join(""), { mode: 0o600 });
  }

  async start() {
    const args = [
      "serve",
      "--data-dir=data",
      "--kafka-listen=127.0.0.1:0",
      "--admin-listen=127.0.0.1:0",
      ...this.flags,
    ];
    this.child = spawn(PROGRAM, args, { cwd: this.dir, env: {} });
    this.closed = once(this.child, "close");
    this.log = "";
    this.child.stderr.on("data", (chunk) => (this.log += chunk));
    for await (const line of createInterface(this.child.stdout)) {
      if (!line.startsWith("ready ")) continue;
      this.url = `http://${/admin=(\S+)/.exec(line)[1]}/`;
      await until(async () => (await fetch(`${this.url}readyz`)).ok);
      return this;
    }
    await this.closed;
    throw new Error(`strandline serve did not start:\n${this.log}`);
  }

  async stop(signal = "SIGKILL") {
    this.child.kill(signal);
    await this.closed;
  }

  async call(route, body, method = body ? "POST" : "GET") {
    const headers = { Authorization: `Bearer ${token("admin")}`, "Content-Type": "application/json" };
    const response = await fetch(`${this.url}v1/${route}`, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    assert(response.ok, `${method} ${route}: ${text}`);
    return text && JSON.parse(text);
  }
}

/** Runs a command against a server, and returns its output. */
export async function run(server, ...args) {
  const env = { STRANDLINE_ADMIN: server.url, STRANDLINE_TOKEN: token("admin") };
  return (await promisify(execFile)(PROGRAM, args, { cwd: server.dir, env })).stdout;
}

export function launchBrowser() {
  const candidates = process.env.PATH.split(path.delimiter).map((dir) => path.join(dir, "chromium"));
  const executablePath = process.env.CHROMIUM || candidates.find(existsSync);
  assert(executablePath, "Chromium is missing: put chromium on PATH, or set CHROMIUM to its path");
  return chromium.launch({
    executablePath,
    args: ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
}

export async function signIn(page, scope) {
  await page.getByLabel("Token").fill(token(scope));
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Sign out" }).waitFor();
}

/** Loads a view and waits until it is rendered. */
export async function show(page, server, view) {
  await page.goto("about:blank");
  await page.goto(`${server.url}#/${view}`);
  await page.locator("h1").waitFor();
}
