//! Keys and values as JSON lines. They are written in steps, because escapes can make a value six times as long.

use crate::{
    connections::HeldResponse,
    machine::KeyValue,
    pieces::{BodyClosed, PIECE_BYTES, PieceWriter, STEP_BYTES, append_base64},
};

/// The writer of one page.
pub(super) struct PageLines<'a> {
    pub body: &'a mut PieceWriter,
    /// The memory of the page, if it counts.
    pub held: Option<HeldResponse>,
}

impl PageLines<'_> {
    /// Sends a line for each key.
    pub async fn send(mut self, kvs: Vec<KeyValue>) -> Result<(), BodyClosed> {
        for kv in kvs {
            self.append(&format!("{{\"create_revision\":{},", kv.create_revision));
            self.send_field("key", &kv.key).await?;
            self.append(&format!(",\"mod_revision\":{},", kv.mod_revision));
            self.send_field("value", &kv.value).await?;
            self.append(&format!(",\"version\":{}}}\n", kv.version));
        }
        self.held = None;
        self.body.flush().await
    }

    /// Writes bytes as text if they are UTF-8, or else in base64 under `{name}_base64`.
    async fn send_field(&mut self, name: &str, bytes: &[u8]) -> Result<(), BodyClosed> {
        if let Ok(mut text) = std::str::from_utf8(bytes) {
            self.append(&format!("\"{name}\":\""));
            while !text.is_empty() {
                let mut end = text.len().min(STEP_BYTES);
                while !text.is_char_boundary(end) {
                    end -= 1;
                }
                let (step, rest) = text.split_at(end);
                let quoted = serde_json::to_string(step).expect("every text has a form in JSON");
                self.append(&quoted[1..quoted.len() - 1]);
                self.end_step(step.len()).await?;
                text = rest;
            }
        } else {
            self.append(&format!("\"{name}_base64\":\""));
            for step in bytes.chunks(STEP_BYTES) {
                append_base64(&mut self.body.piece, step);
                self.end_step(step.len()).await?;
            }
        }
        self.append("\"");
        Ok(())
    }

    fn append(&mut self, text: &str) {
        self.body.piece.extend_from_slice(text.as_bytes());
    }

    /// Records that so many bytes of the page were written, and sends a piece that is full.
    async fn end_step(&mut self, bytes: usize) -> Result<(), BodyClosed> {
        if let Some(held) = &mut self.held {
            held.sent(bytes);
        }
        if self.body.piece.len() < PIECE_BYTES {
            return Ok(());
        }
        self.body.flush().await
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use base64::{Engine, prelude::BASE64_STANDARD};
    use serde_json::json;

    use super::*;
    use crate::env::task::spawn;

    #[tokio::test]
    async fn long_texts_and_bytes_equal_their_whole_encoding() {
        let text = "a\u{1}€\"".repeat(PIECE_BYTES);
        let bytes = vec![0xff; 2 * STEP_BYTES + 1];
        let kv = KeyValue {
            key: bytes.clone().into(),
            value: text.clone().into(),
            create_revision: 1,
            mod_revision: 2,
            version: 3,
            lease: 0,
        };
        let (mut body, pieces) = PieceWriter::new(Vec::new());
        spawn(async move {
            let body = &mut body;
            let held = None;
            PageLines { body, held }.send(vec![kv; 2]).await
        });
        let line = json!({
            "create_revision": 1, "key_base64": BASE64_STANDARD.encode(bytes), "mod_revision": 2, "value": text,
            "version": 3,
        });
        let lines = to_bytes(pieces, usize::MAX).await.unwrap();
        assert!(lines == format!("{line}\n").repeat(2));
    }
}
