//! Tests that a text is decoded exactly, or rejected with its line and character set.

use std::io::BufReader;

use super::*;

/// The text with a byte order mark, in UTF-8, UTF-16LE and UTF-16BE.
fn marked(text: &str) -> [Vec<u8>; 3] {
    let text = format!("\u{feff}{text}");
    let little = text.encode_utf16().flat_map(|unit| unit.swap_bytes().to_be_bytes()).collect();
    let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    [text.into_bytes(), little, big]
}

fn pem(bytes: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, bytes).unwrap();
    read_pem(file.path()).unwrap()
}

#[test]
fn a_byte_order_mark_does_not_change_the_text() {
    for text in ["", "a", "ü\r\n€ 🔑\n", "a\u{feff}\u{fffd}"] {
        assert_eq!(decode(text.as_bytes()).unwrap(), text);
        for bytes in marked(text) {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:x?}");
        }
    }
}

#[test]
fn a_malformed_byte_fails_with_its_line_and_character_set() {
    let unmarked = "UTF-8; save it as UTF-8";
    for (bytes, line, charset) in [
        (&b"\xff"[..], 1, unmarked),
        (b"secret\r\n\nsecr\xe9t\nsecret", 3, unmarked),
        (b"secret\n\xe2\x82", 2, unmarked),
        (b"\xef\xbb", 1, unmarked),
        (b"\xef\xbb\xbfa\n\xfc", 2, "UTF-8, despite its byte order mark"),
        (b"\xff\xfea", 1, "UTF-16LE, despite its byte order mark"),
        (b"\xff\xfe\n\0\0\xdca\0", 2, "UTF-16LE, despite its byte order mark"),
        (b"\xfe\xff\0\n\xd8\x3d", 2, "UTF-16BE, despite its byte order mark"),
    ] {
        let expected = format!("line {line}: the text is not valid {charset}");
        assert_eq!(decode(bytes).unwrap_err().to_string(), expected, "{bytes:x?}");
    }
}

#[test]
fn a_stream_in_pieces_of_any_size_keeps_the_text_before_a_truncated_character() {
    let text = "🔑🔑a\nü€\n".repeat(5);
    for mut bytes in marked(&format!("{text}🔑")) {
        bytes.pop();
        for piece_bytes in 1..20 {
            let pieces = BufReader::with_capacity(piece_bytes, &bytes[..]);
            let mut reader = Reader::new(pieces, UTF_8, "").unwrap();
            let mut before = String::new();

            let error = reader.read_to_string(&mut before).unwrap_err();

            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert_eq!(before, text, "pieces of {piece_bytes} bytes");
        }
    }
}

#[test]
fn a_pem_comment_may_have_any_bytes() {
    let mut bytes = Vec::from_iter(0..=u8::MAX);
    bytes.extend(b"\n-----BEGIN X-----\n");
    assert!(pem(&bytes).ends_with("\n-----BEGIN X-----\n"));
}

#[test]
fn joined_pem_files_keep_all_their_blocks() {
    let block = "-----BEGIN X-----\nAA==\n-----END X-----\n";
    for bytes in marked(block) {
        assert_eq!(pem(&bytes.repeat(2)), block.repeat(2));
    }
    assert_eq!(pem(format!("{block}\u{feff}{block}").as_bytes()), block.repeat(2));
}
