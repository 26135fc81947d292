// Derives the keys of RFC 5802 from a password, which never leaves the browser.

/** The same as for every other user, so that it reveals nothing about one. */
const ITERATIONS = 15_000;
const SALT_BYTES = 16;

/** @param {string} text */
const utf8 = (text) => new TextEncoder().encode(text);
/** @param {ArrayBuffer} bytes */
const base64 = (bytes) => btoa(String.fromCharCode(...new Uint8Array(bytes)));

/** @param {string} password @param {number} bits of the hash function */
async function derive(password, bits) {
  const [{ subtle }, hash] = [crypto, `SHA-${bits}`];
  const salt = crypto.getRandomValues(new Uint8Array(SALT_BYTES));
  const secret = await subtle.importKey("raw", utf8(password), "PBKDF2", false, ["deriveBits"]);
  const salted = await subtle.deriveBits({ name: "PBKDF2", hash, salt, iterations: ITERATIONS }, secret, bits);
  const key = await subtle.importKey("raw", salted, { name: "HMAC", hash }, false, ["sign"]);
  return {
    salt: base64(salt.buffer),
    iterations: ITERATIONS,
    stored_key: base64(await subtle.digest(hash, await subtle.sign("HMAC", key, utf8("Client Key")))),
    server_key: base64(await subtle.sign("HMAC", key, utf8("Server Key"))),
  };
}

/** @param {string} password */
export async function scramKeys(password) {
  if (!isSecureContext) {
    throw new Error('Browsers derive keys only over HTTPS or on localhost: set admin.tls, or use "strandline user"');
  }
  return { sha256: await derive(password, 256), sha512: await derive(password, 512) };
}
