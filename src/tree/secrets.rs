//! Keeps secrets out of refusals, which everyone may read in `errors`.

use holdfast_model::{
    refusal::Refusal,
    values::{service::secret_key, token::PREFIX},
};

/// Whether the input has a join token, or a value under a key like `password=`.
pub fn has_secret(bytes: &[u8]) -> bool {
    // Without its zeroes, UTF-16 is readable.
    let text = String::from_utf8_lossy(bytes).replace('\0', "");
    let is_token = |rest: &str| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= 16;
    secret_key(&text).is_some() || text.contains("_ACCESS_KEY") || text.split(PREFIX).skip(1).any(is_token)
}

/// The refusal with `...` for all that it quotes, except a bare key like `password=`.
pub fn redacted(refusal: Refusal) -> Refusal {
    let (mut text, mut rest) = (String::new(), refusal.text.as_str());
    while let Some((before, after)) = rest.split_once('"') {
        let mut is_escaped = false;
        let closes = |c| {
            let is_end = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_end
        };
        let (quoted, after) = after.split_once(closes).unwrap_or((after, ""));
        let is_key = secret_key(quoted).is_some_and(|key| quoted.strip_suffix('=') == Some(key));
        text += &format!("{before}\"{}\"", if is_key { quoted } else { "..." });
        rest = after;
    }
    refusal.reworded(text + rest)
}
