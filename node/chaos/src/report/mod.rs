//! The verdict on a run, as text, as JSON and as a page with a timeline.

mod chart;
mod page;
mod text;
mod verdict;

pub use verdict::Report;

impl Report {
    pub fn text(&self) -> String {
        text::render(self)
    }

    /// The field `text` holds the terminal's form, for a test's message.
    pub fn json(&self) -> String {
        let mut value = serde_json::json!(self);
        value["text"] = self.text().into();
        format!("{value:#}\n")
    }

    pub fn page(&self) -> String {
        page::render(self)
    }
}
