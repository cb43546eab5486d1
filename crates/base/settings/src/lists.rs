//! Splits lists as people write them: with line ends, commas, semicolons or spaces between the
//! items. A separator that stayed in an item would silently become part of a URL's API key.

fn is_separator(c: char) -> bool {
    c.is_whitespace() || c == ',' || c == ';'
}

/// Splits a list whose items contain no separator, such as peers or the members of etcd.
pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(is_separator).filter(|item| !item.is_empty())
}

/// Splits a list of HTTP endpoints. A URL may contain commas and may be followed by a header,
/// so within a line an item ends only where the next URL begins. `#` starts a comment.
pub fn endpoints(text: &str) -> Vec<&str> {
    let is_edge = |c| is_separator(c) || c == '"' || c == '\'';
    let mut items = Vec::new();
    for line in text.split(['\r', '\n']) {
        let mut comments = line.match_indices('#').map(|(at, _)| at);
        let comment = comments.find(|at| *at == 0 || line[..*at].ends_with(is_edge));
        let line = &line[..comment.unwrap_or(line.len())];
        let mut start = 0;
        for (colon, _) in line.match_indices("://") {
            let before =
                line[..colon].trim_end_matches(|c: char| c.is_ascii_alphabetic() || c == '+');
            // A URL after a colon is a header's value.
            if before.ends_with(is_edge) && !before.trim_end().ends_with(':') {
                items.push(&line[start..before.len()]);
                start = before.len();
            }
        }
        items.push(&line[start..]);
    }
    let items = items.into_iter().map(|item| item.trim_matches(is_edge));
    items.filter(|item| !item.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_usual_separator_gives_the_same_items() {
        let urls = [
            "https://a.example/KEY1",
            "http+insecure://b.example:8545/?keys=1,2",
        ];
        for separator in [
            "\n",
            "\r\n",
            "\r",
            ",",
            ", ",
            ";",
            " ; ",
            " ",
            "\t",
            ",\n",
            "\t# main\n\n",
        ] {
            let text = format!("# ours\n{0}{separator}{1}{separator}", urls[0], urls[1]);
            assert_eq!(endpoints(&text), urls, "{text:?}");
        }
        assert_eq!(endpoints(&format!("{:?}, {:?}", urls[0], urls[1])), urls);
        assert!(words("a:1,b:2; c:3\td:4\r\n").eq(["a:1", "b:2", "c:3", "d:4"]));
    }

    #[test]
    fn a_header_stays_with_its_url() {
        let items = [
            "https://a.example Origin: https://us.example",
            "https://b.example X-Key: a#b",
        ];
        assert_eq!(endpoints(&items.join(", ")), items);
    }
}
