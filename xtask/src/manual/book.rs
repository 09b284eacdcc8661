//! `cargo xtask book-links`: the mdBook preprocessor that `book.toml` names.
//!
//! The manual links to files outside `docs/`, such as the examples. A repository browser can follow
//! those links, but a book cannot. The preprocessor therefore appends the linked files to the book
//! as chapters, and points the links at them. The contributors' pages stay out of the book, so a
//! link to one becomes text that names the file.

use {
    super::{DIRECTORY, is_internal, markdown},
    serde_json::{Value, json},
    std::{
        fs,
        io::{self, Error, Result},
        path::Path,
    },
};

/// The book's directory for the appended files.
const APPENDIX: &str = "repository";

/// Reads a book from standard input, and writes the extended book to standard output.
pub(crate) fn preprocess(root: &Path) -> Result<()> {
    let (_context, mut book): (Value, Value) = serde_json::from_reader(io::stdin().lock())?;
    let items = book.get_mut("items").and_then(Value::as_array_mut);
    let items = items.ok_or_else(|| Error::other("mdBook 0.5 or later is needed"))?;
    let mut linked = Vec::new();
    redirect_chapters(items, &mut linked);

    let mut appended = Vec::new();
    // Appended Markdown files can link to further files.
    while let Some(file) = linked.get(appended.len()).cloned() {
        let text = fs::read_to_string(root.join(&file))
            .map_err(|error| Error::other(format!("cannot add {file} to the book: {error}")))?;
        let content = match file.rsplit_once('.').map_or("", |(_, kind)| kind) {
            "md" => redirect(&file, &text, &mut linked),
            "rs" => format!("# {file}\n\n`````rust\n{text}`````\n"),
            _ => format!("# {file}\n\n`````text\n{text}`````\n"),
        };
        appended.push(chapter(&file, Some(&in_book(&file)), &content, &[]));
    }
    appended.sort_by_key(|item| item["Chapter"]["name"].to_string());
    items.push(chapter("Files from the repository", None, "", &appended));
    Ok(serde_json::to_writer(io::stdout().lock(), &book)?)
}

fn chapter(name: &str, path: Option<&str>, content: &str, sub_items: &[Value]) -> Value {
    // The book hides chapter numbers, but its sidebar nests chapters by their length.
    let number = vec![1; if path.is_some() { 2 } else { 1 }];
    json!({ "Chapter": {
        "name": name, "content": content, "number": number, "sub_items": sub_items,
        "path": path, "source_path": path, "parent_names": [],
    }})
}

fn redirect_chapters(items: &mut [Value], linked: &mut Vec<String>) {
    for chapter in items.iter_mut().filter_map(|item| item.get_mut("Chapter")) {
        if let (Some(path), Some(text)) = (chapter["path"].as_str(), chapter["content"].as_str()) {
            chapter["content"] = redirect(&format!("{DIRECTORY}{path}"), text, linked).into();
        }
        if let Some(items) = chapter["sub_items"].as_array_mut() {
            redirect_chapters(items, linked);
        }
    }
}

/// Rewrites the links of `page` for the book, and adds their targets outside `docs/` to `linked`.
fn redirect(page: &str, text: &str, linked: &mut Vec<String>) -> String {
    let to_top = "../".repeat(in_book(page).matches('/').count());
    let mut edits = Vec::new();
    for (span, target) in markdown::links(text) {
        // `cargo xtask tidy` reports links that leave the repository.
        let Some((file, anchor)) = markdown::resolve(page, &target) else {
            continue;
        };
        // The parser gives no position for the target, so only inline links can be rewritten.
        let Some(label_bytes) = text[span.clone()].rfind(&format!("]({target}")) else {
            continue;
        };
        let label_end = span.start + label_bytes;
        if is_internal(&file) {
            let place = format!(" (`{file}` in the repository)");
            edits.push((span.start..span.start + 1, String::new()));
            edits.push((label_end..span.end, place));
            continue;
        }
        let anchor = anchor.map_or_default(|name| format!("#{name}"));
        let at = label_end + 2..label_end + 2 + target.len();
        edits.push((at, format!("{to_top}{}{anchor}", in_book(&file))));
        if !file.starts_with(DIRECTORY) && !linked.contains(&file) {
            linked.push(file);
        }
    }
    edits.sort_by_key(|(at, _)| at.start);
    let mut redirected = text.to_owned();
    for (at, replacement) in edits.into_iter().rev() {
        redirected.replace_range(at, &replacement);
    }
    redirected
}

/// Returns a file's path within the book.
fn in_book(file: &str) -> String {
    match file.strip_prefix(DIRECTORY) {
        Some(path) => path.to_owned(),
        None => format!("{APPENDIX}/{}.md", file.trim_end_matches(".md")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_into_the_appendix_and_back() {
        let mut linked = Vec::new();
        assert_eq!(
            redirect(
                "docs/sub/1.md",
                "[a](../../e/a.rs) [b](../b.md#c)",
                &mut linked
            ),
            "[a](../repository/e/a.rs.md) [b](../b.md#c)"
        );
        assert_eq!(
            redirect(
                "README.md",
                "[a](e/a.rs) [b](docs/b.md) [c](C.md)",
                &mut linked
            ),
            "[a](../repository/e/a.rs.md) [b](../b.md) [c](../repository/C.md)"
        );
        assert_eq!(linked, ["e/a.rs", "C.md"]);
    }

    #[test]
    fn pages_for_contributors_are_named_but_not_appended() {
        let mut linked = Vec::new();
        let page = "[a](a.md), [ADR 1](adr/1.md#why), [b](b.md)";
        assert_eq!(
            redirect("docs/c.md", page, &mut linked),
            "[a](a.md), ADR 1 (`docs/adr/1.md` in the repository), [b](b.md)"
        );
        assert!(linked.is_empty());
    }
}
